package sanitize

import (
	"bytes"
	"encoding/json"
	"io"
)

// sanitizingBody is an HTTP response body that removes or caps invalid values in the API server's response,
// one object at a time. Watch events are passed on as they arrive, and a list, which may be tens of
// megabytes, is never held in memory.
type sanitizingBody struct {
	io.Closer
	decoder       *json.Decoder
	pendingOutput bytes.Reader
	// inListItems is true while the decoder is inside the "items" array of a list.
	inListItems bool
	// itemSeparator is written before the next item: "" for the first item and "," for the others.
	itemSeparator string
}

func (b *sanitizingBody) Read(p []byte) (int, error) {
	if b.pendingOutput.Len() == 0 {
		next := b.nextDocument
		if b.inListItems {
			next = b.nextListItem
		}
		piece, err := next()
		if err != nil {
			return 0, err
		}
		b.pendingOutput.Reset(piece)
	}
	return b.pendingOutput.Read(p)
}

// nextDocument reads the next top-level JSON object and returns it sanitized. For a list, it returns only the
// part before the first item, and nextListItem continues from there.
func (b *sanitizingBody) nextDocument() ([]byte, error) {
	if _, err := b.decoder.Token(); err != nil { // consume the opening "{"
		return nil, err
	}
	document, err := b.appendFields([]byte("{"), "")
	if err != nil || b.inListItems {
		return document, err
	}
	document, _, err = sanitizeDocument(document)
	return document, err
}

// nextListItem reads and sanitizes the next element of a list's "items" array. After the last element, it
// returns the rest of the list's JSON.
func (b *sanitizingBody) nextListItem() ([]byte, error) {
	if b.inListItems = b.decoder.More(); !b.inListItems {
		if _, err := b.decoder.Token(); err != nil { // consume the closing "]"
			return nil, err
		}
		return b.appendFields([]byte("]"), ",")
	}
	var item json.RawMessage
	if err := b.decoder.Decode(&item); err != nil {
		return nil, err
	}
	item, _, err := sanitizeDocument(item)
	piece := append([]byte(b.itemSeparator), item...)
	b.itemSeparator = ","
	return piece, err
}

// appendFields copies the fields of the current JSON object from the decoder to out. It stops at the end of
// the object, or at the start of an "items" array. separator is written before the first field.
func (b *sanitizingBody) appendFields(out []byte, separator string) ([]byte, error) {
	for ; b.decoder.More(); separator = "," {
		name, err := b.decoder.Token()
		if err != nil {
			return nil, err
		}
		quoted, err := json.Marshal(name)
		if err != nil {
			return nil, err
		}
		out = append(out, separator+string(quoted)+":"...)
		if name == "items" {
			first, err := b.decoder.Token()
			if first == json.Delim('[') {
				b.inListItems = true
				b.itemSeparator = ""
				return append(out, '['), nil
			}
			if err != nil {
				return nil, err
			}
			out = append(out, "null"...)
			continue
		}
		var value json.RawMessage
		if err := b.decoder.Decode(&value); err != nil {
			return nil, err
		}
		out = append(out, value...)
	}
	_, err := b.decoder.Token() // consume the closing "}"
	return append(out, '}'), err
}

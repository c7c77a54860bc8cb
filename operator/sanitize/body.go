package sanitize

import (
	"bytes"
	"encoding/json"
	"io"
)

// sanitizingBody sanitizes a response one object at a time. Watch events are passed on as they arrive, and a
// list, which may be tens of megabytes, is never held in memory.
type sanitizingBody struct {
	io.Closer
	decoder       *json.Decoder
	pendingOutput bytes.Reader
	// inListItems is true while the decoder is among the items of a list, and itemSeparator precedes the next
	// item.
	inListItems   bool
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

// nextDocument returns an object, a watch event, or a list up to its first item.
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

// nextListItem returns an item of a list, or what follows the last item.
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

// appendFields copies the fields of a document to out, up to its end or the first item of a list.
// separator precedes the first field.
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
				b.inListItems, b.itemSeparator = true, ""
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

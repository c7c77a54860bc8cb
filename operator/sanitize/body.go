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
	decoder *json.Decoder
	unread  bytes.Reader
	// inListItems is true while the decoder is among the items of a list, and itemSeparator precedes the next
	// item.
	inList    bool
	separator string
}

func (b *sanitizingBody) Read(p []byte) (int, error) {
	if b.unread.Len() == 0 {
		next := b.nextDocument
		if b.inList {
			next = b.nextItem
		}
		piece, err := next()
		if err != nil {
			return 0, err
		}
		b.unread.Reset(piece)
	}
	return b.unread.Read(p)
}

// nextDocument returns an object, a watch event, or a list up to its first item.
func (b *sanitizingBody) nextDocument() ([]byte, error) {
	if _, err := b.decoder.Token(); err != nil { // consume the opening "{"
		return nil, err
	}
	document, err := b.appendFields([]byte("{"), "")
	if err != nil || b.inList {
		return document, err
	}
	document, _, err = sanitizeDocument(document)
	return document, err
}

// nextItem returns an item of a list, or what follows the last item.
func (b *sanitizingBody) nextItem() ([]byte, error) {
	if b.inList = b.decoder.More(); !b.inList {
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
	piece := append([]byte(b.separator), item...)
	b.separator = ","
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
				b.inList, b.separator = true, ""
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

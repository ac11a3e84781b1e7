package api

import (
	"net/http"
	"strconv"
	"strings"
)

// pageLimit parses the limit parameter. It returns zero if the parameter is absent, which selects
// the largest page size.
func (c *call) pageLimit() (int, error) {
	if !c.has("limit") {
		return 0, nil
	}
	limit, err := strconv.Atoi(c.value("limit"))
	if err != nil || limit < 1 {
		return 0, badRequest("Invalid limit %.64q: it must be a positive integer", c.value("limit"))
	}
	return limit, nil
}

// idPage returns the paging parameters of a list of leases or ZooKeeper sessions.
func (c *call) idPage() (after int64, limit int, err error) {
	if text := c.value("after"); text != "" {
		id, err := strconv.ParseUint(strings.TrimPrefix(text, "0x"), 16, 64)
		if err != nil {
			return 0, 0, badRequest("Invalid after %.64q: it must be an ID of at most 16 hexadecimal digits", text)
		}
		after = int64(id)
	}
	limit, err = c.pageLimit()
	return after, limit, err
}

// serveQuery runs a query, and responds with the value that render builds from the result. It
// responds with status 404 if the query finds nothing, and with status 400 if the query is invalid.
func serveQuery[R any](c *call, q any, render func(*R) any) (any, error) {
	if c.has("at") {
		return nil, badRequest("This endpoint does not support point-in-time reads (at)")
	}
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	found, meta, err := read[*R](c, o, q)
	if err != nil {
		return nil, invalidAs400(err)
	}
	c.setMeta(meta, true)
	if found == nil {
		return absent{}, nil
	}
	return render(found), nil
}

// rawValue returns a stored value as the response body. It sets headers that prevent browsers from
// interpreting the value, for example as HTML.
func (c *call) rawValue(value []byte) plain {
	c.w.Header()["X-Content-Type-Options"] = valueNoSniff
	c.w.Header()["Content-Security-Policy"] = valueSandbox
	return plain{http.StatusOK, value}
}

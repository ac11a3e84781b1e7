package api

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
)

// withSearch extends the filter keep so that it accepts only instances that contain every word of
// the search parameter. A filter expression cannot do the same, because it can match a metadata
// value only if it names the value's key.
func (c *call) withSearch(keep func(*instance) bool) (func(*instance) bool, error) {
	search := c.value("search")
	if len(search) > maxSearchBytes {
		return nil, badRequest("The search has %d bytes; the limit is %d", len(search), maxSearchBytes)
	}
	words := strings.Fields(strings.ToLower(search))
	if len(words) == 0 {
		return keep, nil
	}
	return func(i *instance) bool {
		text := i.searchText()
		return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) }) && keep(i)
	}, nil
}

func (i *instance) searchText() string {
	address := net.JoinHostPort(cmp.Or(i.ServiceAddress, i.Address), strconv.Itoa(i.ServicePort))
	parts := append([]string{i.ServiceName, i.ServiceID, i.Node, address}, i.ServiceTags...)
	for key, value := range i.ServiceMeta {
		parts = append(parts, key+"="+value)
	}
	return strings.ToLower(strings.Join(parts, " "))
}

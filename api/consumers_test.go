package api

import (
	"net/url"
	"testing"
)

// A client's current list for one port must not hide its outdated list for another.
func TestSelectorTellsQueriesApart(t *testing.T) {
	seen := map[string]string{}
	for _, text := range []string{"", "port=grpc", "port=http", "tag=grpc", "node-meta=grpc", "tag=grpc&port=grpc"} {
		query, _ := url.ParseQuery(text)
		selector := (&call{route: new(route), rest: "web", query: query}).selector()
		if other, ok := seen[selector]; ok {
			t.Errorf("the queries %q and %q count as one", other, text)
		}
		seen[selector] = text
	}
}

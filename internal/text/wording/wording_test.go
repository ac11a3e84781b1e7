package wording

import "testing"

func TestWording(t *testing.T) {
	names := []string{"a", "b", "c"}
	for _, c := range []struct{ got, want string }{
		{Count(0, "node", "nodes"), "0 nodes"},
		{Count(1, "node", "nodes"), "1 node"},
		{List(nil, 2), ""},
		{List(names, 3), "a, b, c"},
		{List(names, 2), "a, b and 1 more"},
		{ListOf(names, 9, 2), "a, b and 7 more"},
		{ListOf(names, 9, 5), "a, b, c and 6 more"},
		{Shorten("äöü", 3, "…"), "äöü"},
		{Shorten("äöü", 2, "…"), "äö…"},
		{ShortenBytes("äöü", 6, "..."), "äöü"},
		{ShortenBytes("äöü", 4, "..."), "äö..."},
		{ShortenBytes("äöü", 3, "..."), "ä..."},
		{ShortenBytes("äöü", 1, "..."), "..."},
		{Cut("äöü", 6, "..."), "äöü"},
		{Cut("äöü", 3, "..."), "ä\xc3..."},
		{ValidStart("äöü", 3), "ä"},
		{ValidStart("a\xffb", 9), "ab"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}

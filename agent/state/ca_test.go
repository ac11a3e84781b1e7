package state

import "testing"

func TestCAIsReplacedOnlyByARestoredOne(t *testing.T) {
	create := func(v *View, name string) *View {
		tx := v.begin(newRowEncoder(), v.Index+1, 0)
		tx.createCA(&CreateCA{Certificate: []byte(name), Key: []byte(name)})
		return tx.commit()
	}
	current := create(newView(), "a")
	for _, c := range []struct {
		name string
		view *View
		want string
	}{
		{"second creation", create(current, "b"), "a"},
		{"snapshot without a CA", newView().replacing(t, current), "a"},
		{"snapshot with a CA", create(newView(), "b").replacing(t, current), "b"},
		{"no CA at all", newView().replacing(t, newView()), ""},
	} {
		if certificate, key := c.view.CA(); string(certificate) != c.want || string(key) != c.want || c.view.Hash() != c.view.Recount() {
			t.Errorf("%s: got %q and %q, want %q", c.name, certificate, key, c.want)
		}
	}
}

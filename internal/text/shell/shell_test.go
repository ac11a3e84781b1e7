package shell

import "testing"

func TestOperand(t *testing.T) {
	for name, want := range map[string]string{
		"web-1": "web-1", "n1:dc1": "n1:dc1", "": "''", "a <b": "'a <b'", "$(id)": "'$(id)'",
		"it's": `'it'\''s'`, "=ls": "'=ls'", "-x": "-- -x", "-x y": "-- '-x y'",
	} {
		if got := Operand(name); got != want {
			t.Errorf("Operand(%q) = %s, want %s", name, got, want)
		}
	}
}

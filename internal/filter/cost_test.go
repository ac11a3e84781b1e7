package filter

import (
	"strings"
	"testing"
)

func TestCheckCost(t *testing.T) {
	for text, ok := range map[string]bool{
		"": true,
		`a is empty or a matches "^[a-z0-9-]{1,253}$"`:               true,
		`a matches "` + strings.Repeat("x", 8000) + `"`:              true,
		`a matches "(` + strings.Repeat("x", 8000) + `){400}"`:       false,
		"not a matches `^\\pL{900}$`":                                false,
		strings.Repeat(`a not matches "x{1000}" or `, 20) + "a == b": false,
	} {
		e, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if err := e.CheckCost(); (err == nil) != ok {
			t.Errorf("%.40s: got %v", text, err)
		}
	}
}

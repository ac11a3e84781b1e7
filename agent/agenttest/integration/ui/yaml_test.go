package ui_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func editYAML(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	a.Put(t, "/v1/kv/app", "db:\n  host: a\n  port: 1\n")
	b.call("Page.navigate", map[string]any{"url": a.URL("/ui/#/keys/app")})
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})
	b.click(".detail button", "Edit")
	b.fill("textarea", "db:\n  host: a\n port: 2\n")
	b.click("button", "Save")
	b.until(`one('dialog', 'invalid YAML') && one('dialog', 'Line 3') && one('dialog .then', 'port: 1') && one('dialog .now', 'port: 2')`)
	b.click("dialog button", "Cancel")
	b.fill("textarea", "db:\n  host: a\n  port: 3\n")
	b.click("button", "Save")
	b.until(`!one('textarea')`)
	integration.ExpectBody(t, a, "/v1/kv/app?raw", "port: 3")

	b.eval(`void import('./parts/yaml.js').then((module) => { window.yaml = module; })`)
	b.until("window.yaml")
	for document, want := range map[string]string{
		"a:\n- b: 1\n  c: 2\n- b: 3\n- - x\n  - y\nd: http://x:1 # e: f":  "",
		"a: |\n  x: y: [\n  \tz\nb: long\n  text\n---\na: it's\r\n":       "",
		"a: &x\n  b: [it's, \"]\",\n    {c: 'd''e'}]\nf:\n  <<: *x\n  g:": "",
		"a: 1\n  b: 2":         "Line 2: the indentation",
		"a:\n\tb: 2":           "Line 2: tabs",
		"a: 1\nb:2":            "Line 2: expected a key",
		"a: 1\nb: 2\na: 3":     "Line 3: the key a is repeated",
		"a: b: c":              "must be quoted",
		"a: [1, 2\nb: 3":       "Line 1: the closing ] is missing",
		"a: {b: 1]":            "unexpected ]",
		"a: \"x\nb: \"y\"\nc:": "Line 1: text follows",
	} {
		if got := text(b.eval(fmt.Sprintf("window.yaml.yamlError(%q)", document))); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q: got %q, want %q", document, got, want)
		}
	}
}

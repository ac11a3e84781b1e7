package cli

import (
	"flag"
	"os"
	"strings"
	"testing"
)

func TestIgnoredTokenIsReportedOnceWithoutItsSecret(t *testing.T) {
	environment := map[string]string{"MUSTER_HTTP_TOKEN_FILE": os.DevNull, "CONSUL_HTTP_TOKEN": "s3cret"}
	c := Connection{lookup: func(name string) string { return environment[name] }}
	var stderr strings.Builder
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.SetOutput(&stderr)
	c.Define(flags)
	for range 2 {
		if _, err := c.Config(); err != nil {
			t.Fatal(err)
		}
	}
	if got := stderr.String(); strings.Count(got, "CONSUL_HTTP_TOKEN is ignored") != 1 || strings.Contains(got, "s3cret") {
		t.Errorf("standard error = %q, want one warning without the secret", got)
	}
}

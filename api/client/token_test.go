package client

import (
	"os"
	"testing"

	"github.com/hashicorp/consul/api"
)

func TestTokenFile(t *testing.T) {
	write := func(name, text string) {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		envFile, envToken, file, token string
		first, rotated                 string
	}{
		{},
		{envToken: "t", first: "t", rotated: "t"},
		{envFile: "a", first: "a1", rotated: "a2"},
		{envFile: "a", envToken: "t", file: "a", token: "t", first: "a1", rotated: "a2"},
		{envFile: "a", token: "t", first: "t", rotated: "t"},
		{envFile: "a", file: "a", token: "a1", first: "a1", rotated: "a1"},
		{envFile: "a", file: "b", token: "t", first: "b1", rotated: "b2"},
		{file: "empty", rotated: "empty2"},
	} {
		dir := t.TempDir()
		t.Chdir(dir)
		t.Setenv(api.HTTPTokenFileEnvName, c.envFile)
		t.Setenv(api.HTTPTokenEnvName, c.envToken)
		write("a", "a1\n")
		write("b", "b1")
		write("empty", "")
		client, err := New(&api.Config{TokenFile: c.file, Token: c.token})
		if err != nil {
			t.Fatal(err)
		}
		t.Chdir(t.TempDir())
		source := &client.Balancer(BalancerOptions{}).token
		expect := func(when, want string) {
			t.Helper()
			if got := source.current(); got != want {
				t.Errorf("%+v: %s the token is %q, want %q", c, when, got, want)
			}
		}
		expect("at first", client.config.Token)
		expect("at first", c.first)
		for _, name := range []string{"a", "b", "empty"} {
			write(dir+"/"+name, name+"2\n")
		}
		expect("after a rotation", c.rotated)
		write(dir+"/a", "\n")
		if err := os.Remove(dir + "/b"); err != nil {
			t.Fatal(err)
		}
		expect("with an empty or missing file", c.rotated)
	}
	if file := tokenFileOf(&api.Config{TokenFile: os.DevNull}); file != "" {
		t.Errorf("%s would be read again", file)
	}
}

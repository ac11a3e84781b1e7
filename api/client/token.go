package client

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/hashicorp/consul/api"
)

// tokenFileOf returns the path of the file from which [api.NewClient] takes the token, or "" if the
// token does not come from a regular file. A field of config that differs from the environment
// takes precedence over the environment. Within config, and within the environment, a token file
// takes precedence over a token.
func tokenFileOf(config *api.Config) string {
	file := os.Getenv(api.HTTPTokenFileEnvName)
	switch {
	case config.TokenFile != "" && config.TokenFile != file:
		file = config.TokenFile
	case config.Token != "" && config.Token != os.Getenv(api.HTTPTokenEnvName):
		return ""
	}
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return "" // reading a pipe again could block
	}
	absolute, _ := filepath.Abs(file) // the working directory may change later
	return cmp.Or(absolute, file)
}

// tokenSource provides an ACL token, and reads it from a file each time. If file is empty, the
// token never changes.
type tokenSource struct {
	file string

	mu   sync.Mutex
	last string
}

// current returns the token. While the file is unreadable or empty, as it may be during a
// replacement, current returns the last token that it read.
func (s *tokenSource) current() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if text, err := os.ReadFile(s.file); err == nil {
		s.last = cmp.Or(strings.TrimSpace(string(text)), s.last)
	}
	return s.last
}

package client

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/hashicorp/consul/api"
)

// tokenFileOf returns the file from which [api.NewClient] takes the token, or "". Fields that differ from the
// environment take precedence over it, and within each source a file takes precedence over a token.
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
	absolute, _ := filepath.Abs(file) // the program may change its directory
	return cmp.Or(absolute, file)
}

// tokenSource follows a token in a file. Without a file, the token never changes.
type tokenSource struct {
	file string

	mu   sync.Mutex
	last string
}

// current returns the token. It keeps the last one while the file is unreadable or empty, as during a replacement.
func (s *tokenSource) current() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if text, err := os.ReadFile(s.file); err == nil {
		s.last = cmp.Or(strings.TrimSpace(string(text)), s.last)
	}
	return s.last
}

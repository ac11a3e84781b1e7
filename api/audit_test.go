package api

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/muster-sd/muster/internal/audit"
)

// auditRecordOf sends one request and returns its record in the audit log.
func auditRecordOf(t *testing.T, request string) audit.Record {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "audit.log"))
	if err != nil {
		t.Fatal(err)
	}
	h := newMocks().handler(t)
	h.Audit = audit.New(audit.Config{File: file, ReadPrefixes: []string{"app/secret/"}, Logger: slog.New(slog.DiscardHandler)})
	do(t, h, request, "")
	if err := h.Audit.Close(); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(file.Name())
	if err != nil {
		t.Fatal(err)
	}
	var record audit.Record
	if err := json.Unmarshal(text, &record); err != nil {
		t.Fatalf("the audit log %q is not one record: %v", text, err)
	}
	return record
}

func TestAuditRecordsParametersInEffect(t *testing.T) {
	for _, test := range []struct {
		request, operation string
		objects            []string
	}{
		{"DELETE /v1/kv/app?recurse&purge", "DELETE /v1/kv recurse purge", []string{"app"}},
		{"DELETE /v1/kv/app?recurse=false&purge=true", "DELETE /v1/kv purge", []string{"app"}},
		{"DELETE /v1/kv/app?recurse=true&purge=false", "DELETE /v1/kv recurse", []string{"app"}},
		{"DELETE /v1/kv/?recurse", "DELETE /v1/kv recurse", []string{""}},
		{"DELETE /v1/kv/?recurse=false", "DELETE /v1/kv", nil},
		// The values of acquire and release are session IDs, not booleans.
		{"PUT /v1/kv/app?acquire=0", "PUT /v1/kv acquire", []string{"app"}},
		{"PUT /v1/kv/app?release=0", "PUT /v1/kv release", []string{"app"}},
		// This read can return keys under app/secret/, so it must be recorded.
		{"GET /v1/kv/app?recurse=false", "GET /v1/kv recurse", []string{"app"}},
	} {
		t.Run(test.request, func(t *testing.T) {
			got := auditRecordOf(t, test.request)
			if got.Operation != test.operation || !slices.Equal(got.Objects, test.objects) {
				t.Errorf("recorded %q on %q, want %q on %q", got.Operation, got.Objects, test.operation, test.objects)
			}
		})
	}
}

package config

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/incident"
)

func (r *resolver) logging() {
	c := r.out
	c.LogJSON = r.boolean("log_json")
	r.logFiles()
	r.auditFile()
	switch strings.ToLower(r.text("log_level")) {
	case "trace":
		c.LogLevel = LevelTrace
	case "debug":
		c.LogLevel = slog.LevelDebug
	case "info":
		c.LogLevel = slog.LevelInfo
	case "warn":
		c.LogLevel = slog.LevelWarn
	case "err", "error":
		c.LogLevel = slog.LevelError
	default:
		r.fail("log_level", " %s", oneOf(logLevels, r.text("log_level")))
	}
}

// logFileName is the name of the log file when log_file names only a directory.
const logFileName = "consul.log"

// facilities are the values of syslog_facility, in capital letters.
var facilities = []string{
	"KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON", "AUTHPRIV", "FTP",
	"LOCAL0", "LOCAL1", "LOCAL2", "LOCAL3", "LOCAL4", "LOCAL5", "LOCAL6", "LOCAL7",
}

// logFiles resolves the settings for logging to a file and to syslog.
func (r *resolver) logFiles() {
	c := r.out
	c.LogRotateBytes = int64(r.number("log_rotate_bytes"))
	c.LogRotateDuration = r.duration("log_rotate_duration")
	c.LogRotateMaxFiles = r.number("log_rotate_max_files")
	c.Syslog = r.boolean("enable_syslog")
	c.SyslogFacility = strings.ToUpper(r.text("syslog_facility"))
	if !slices.Contains(facilities, c.SyslogFacility) {
		r.fail("syslog_facility", " %s", oneOf(facilities, r.text("syslog_facility")))
	}
	path := r.text("log_file")
	if path == "" {
		return
	}
	folder := os.IsPathSeparator(path[len(path)-1])
	// Make the path absolute, because the agent's working directory may change after startup.
	path = absolutePath(path)
	if folder {
		path = filepath.Join(path, logFileName)
	}
	c.LogFile = path
	if kind := kindOf(filepath.Dir(path)); kind == noFile || kind == otherFile {
		r.fail("log_file", " requires the directory %s, which does not exist", filepath.Dir(path))
	}
	if kindOf(path) == directoryFile {
		r.fail("log_file", ": %s is a directory: add a trailing slash to create the log file in it", path)
	}
}

// auditFile resolves the audit log. It must run after logFiles.
func (r *resolver) auditFile() {
	c, path := r.out, r.text("audit_file")
	c.AuditExcludeRoutine = r.boolean("audit_exclude_routine")
	c.AuditReadPrefixes = r.list("audit_read_prefixes")
	if path == "" {
		if len(c.AuditReadPrefixes) > 0 {
			r.noteAs(incident.ConfigIgnored, "audit_read_prefixes", " has no effect without audit_file")
		}
		return
	}
	path = absolutePath(path)
	c.AuditFile = path
	if kind := kindOf(filepath.Dir(path)); kind == noFile || kind == otherFile {
		r.fail("audit_file", " requires the directory %s, which does not exist", filepath.Dir(path))
	}
	if kindOf(path) == directoryFile {
		r.fail("audit_file", ": %s is a directory; name a file in it", path)
	}
	if path == c.LogFile {
		r.fail("audit_file", ": %s is also the log_file; use separate files", path)
	}
}

// LevelTrace is the level of log_level "trace", below [slog.LevelDebug].
const LevelTrace = slog.LevelDebug - 4

// logLevels are the values of log_level, in lower case.
var logLevels = []string{"trace", "debug", "info", "warn", "error"}

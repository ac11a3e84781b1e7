package agent

import (
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/muster-sd/muster/agent/archive"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/listen"
	"github.com/muster-sd/muster/agent/logging"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/agent/operator"
	"github.com/muster-sd/muster/agent/version"
)

// This file keeps exported names available for programs that embed an agent. Their implementations
// are in other packages.

const (
	// Version is Muster's version.
	Version = version.Muster
	// CompatVersion is the version of Consul whose API the agent implements.
	CompatVersion = version.Consul
	// ComponentKey is the log attribute that names a part of the agent.
	ComponentKey = logging.ComponentKey
	// LevelTrace is the log level below [slog.LevelDebug].
	LevelTrace = config.LevelTrace
	// SyslogIdent is the tag of the agent's syslog messages.
	SyslogIdent = logging.SyslogIdent
)

// Stable log phrases that are declared in other packages. Operators search logs for them.
const (
	PhraseDiffers      = operator.PhraseDiffers
	PhraseForeign      = archive.PhraseForeign
	PhraseGoesOn       = operator.PhraseGoesOn
	PhraseJoined       = membership.PhraseJoined
	PhraseLinesDropped = logging.PhraseLinesDropped
	PhraseMinQuorum    = operator.PhraseMinQuorum
	PhraseMoved        = membership.PhraseMoved
	PhraseRestored     = archive.PhraseRestored
	PhraseServersData  = datadir.PhraseServersData
)

type (
	// AwayError reports that a server was offline for longer than server_rejoin_age_max.
	AwayError = datadir.AwayError
	// Listeners holds sockets that are already bound.
	Listeners = listen.Sockets
	// LogFileConfig configures a [LogFile].
	LogFileConfig = logging.FileConfig
	// Syslog writes to the system log.
	Syslog = logging.Syslog
)

// Revision calls [version.Revision].
func Revision() string { return version.Revision() }

// BuildDate calls [version.Date].
func BuildDate() time.Time { return version.Date() }

// NewLogger calls [logging.New].
func NewLogger(w io.Writer, level slog.Leveler, asJSON bool) *slog.Logger {
	return logging.New(w, level, asJSON)
}

// Tee calls [logging.Tee].
func Tee(all ...io.Writer) io.Writer { return logging.Tee(all...) }

// OpenSyslog calls [logging.OpenSyslog].
func OpenSyslog(facility string) (*Syslog, error) { return logging.OpenSyslog(facility) }

// LogFile is a log file that is rotated by size and age.
type LogFile struct{ file io.WriteCloser }

// OpenLogFile calls [logging.OpenFile].
func OpenLogFile(cfg LogFileConfig) (*LogFile, error) {
	file, err := logging.OpenFile(cfg)
	if err != nil {
		return nil, err
	}
	return &LogFile{file}, nil
}

// Write appends b to the file.
func (l *LogFile) Write(b []byte) (int, error) { return l.file.Write(b) }

// Close closes the file.
func (l *LogFile) Close() error { return l.file.Close() }

// HTTPAddrs returns the addresses of the plain HTTP listeners.
func (a *Agent) HTTPAddrs() []net.Addr {
	var out []net.Addr
	for _, l := range a.sockets.HTTP {
		out = append(out, l.Addr())
	}
	return out
}

// DNSAddrs returns the UDP addresses of the DNS server. TCP uses the same addresses.
func (a *Agent) DNSAddrs() []net.Addr {
	var out []net.Addr
	for _, c := range a.sockets.DNSPackets {
		out = append(out, c.LocalAddr())
	}
	return out
}

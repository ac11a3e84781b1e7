package agentcmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/process/logging"
)

// openSyslog connects to syslog.
func openSyslog(facility string) (io.WriteCloser, error) {
	created, err := logging.OpenSyslog(facility)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return created, nil
}

// openLogs returns a writer to out and all configured log destinations, and a function that closes
// them. If openLogs fails, it has closed out.
func openLogs(cfg *config.Config, out io.WriteCloser, signals <-chan os.Signal, syslog func(string) (io.WriteCloser, error)) (io.Writer, func() error, error) {
	all, opened := []io.Writer{out}, []io.Closer{out}
	closeAll := func() error {
		var err error
		for _, l := range opened {
			err = errors.Join(err, l.Close())
		}
		return err
	}
	if cfg.LogFile != "" {
		file, err := logging.OpenQueuedFile(logging.FileConfig{
			Path: cfg.LogFile, MaxBytes: cfg.LogRotateBytes, MaxAge: cfg.LogRotateDuration, MaxFiles: cfg.LogRotateMaxFiles, JSON: cfg.LogJSON,
		})
		if err != nil {
			return nil, nil, errors.Join(err, closeAll())
		}
		all, opened = append(all, file), append(opened, file)
	}
	if cfg.Syslog {
		log, err := awaitSyslog(cfg.SyslogFacility, signals, syslog)
		if err != nil {
			return nil, nil, errors.Join(err, closeAll())
		}
		all, opened = append(all, log), append(opened, log)
	}
	return logging.Tee(all...), closeAll, nil
}

// awaitSyslog retries connecting to syslog until it succeeds, a shutdown signal arrives, or the
// attempts run out.
func awaitSyslog(facility string, signals <-chan os.Signal, open func(string) (io.WriteCloser, error)) (io.WriteCloser, error) {
	pause := time.NewTicker(syslogPause)
	defer pause.Stop()
	for try := 1; ; try++ {
		log, err := open(facility)
		if err == nil {
			return log, nil
		}
		err = fmt.Errorf("cannot write to syslog (see enable_syslog), tried %d times: %w", try, err)
		if try == syslogTries {
			return nil, err
		}
		if !waitForTick(pause.C, signals) {
			return nil, errors.Join(err, errSignaled)
		}
	}
}

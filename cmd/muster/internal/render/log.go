package render

import (
	"errors"
	"net"
	"sync"
)

// topic is a group of messages that end together.
type topic int

const (
	roundFailed topic = iota
	queryFailed
	warning
	topicCount
)

// onceLog prints one message for each cause, however many queries or retries meet that cause.
type onceLog struct {
	print func(string)

	mu     sync.Mutex
	causes [topicCount]map[string]bool
}

func (l *onceLog) once(t topic, cause, message string) {
	l.mu.Lock()
	known := l.causes[t][cause]
	if !known {
		if l.causes[t] == nil || len(l.causes[t]) >= maxLogged {
			l.causes[t] = map[string]bool{}
		}
		l.causes[t][cause] = true
	}
	l.mu.Unlock()
	if !known {
		l.print(message)
	}
}

// resolved prints message if the topic had any cause, and forgets those causes.
func (l *onceLog) resolved(t topic, message string) {
	l.mu.Lock()
	had := l.causes[t] != nil
	l.causes[t] = nil
	l.mu.Unlock()
	if had {
		l.print(message)
	}
}

// causeOf returns an error's text without the local port, which differs for each connection.
func causeOf(err error) string {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		return lookup.Name
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	return err.Error()
}

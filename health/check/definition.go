package check

import (
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// Definition is a check as written in a configuration file or an API request. Its
// kind depends on the fields that are set.
type Definition struct {
	ID        string
	Name      string
	Notes     string
	ServiceID string
	// Status is the status before the first run. The default is critical.
	Status health.Status
	Token  string

	ScriptArgs        []string
	HTTP              string
	Method            string
	Header            map[string][]string
	Body              string
	DisableRedirects  bool
	TCP               string
	TCPUseTLS         bool
	UDP               string
	GRPC              string
	GRPCUseTLS        bool
	H2PING            string
	H2PingUseTLS      bool
	DockerContainerID string
	Shell             string
	OSService         string
	AliasNode         string
	AliasService      string
	TTL               time.Duration

	// ExpectStatus lists the status codes with which an HTTP check passes, instead of
	// 2xx. A redirect with a listed code is not followed.
	ExpectStatus []int
	// ExpectBody is a regular expression that must also match within the first 64 KiB
	// of the response body.
	ExpectBody string

	Interval      time.Duration
	Timeout       time.Duration
	TLSServerName string
	TLSSkipVerify bool

	SuccessBeforePassing   int
	FailuresBeforeWarning  int
	FailuresBeforeCritical int
	// DeregisterCriticalServiceAfter removes the instance after the check has been critical for
	// this long without interruption. Zero means never.
	DeregisterCriticalServiceAfter time.Duration
	// OutputMaxSize limits the output in bytes. Zero means the limit of the agent.
	OutputMaxSize int
}

// Registration is an instance with its checks, as written in a configuration file or
// an API request.
type Registration struct {
	Service catalog.Service
	Checks  []Definition
	// Token is the ACL token that the agent uses to register the instance.
	Token string
}

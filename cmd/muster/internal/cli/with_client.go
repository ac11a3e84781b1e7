package cli

import (
	"flag"

	"github.com/hashicorp/consul/api"
)

// ClientRunner is like a [Runner], for a command whose first step is to create an API client. It
// gets the method Client by embedding a [Connection].
type ClientRunner interface {
	Define(flags *flag.FlagSet)
	Client() (*api.Client, error)
	Run(streams Streams, client *api.Client, args []string) error
}

// WithClient returns a [Runner] that creates the API client and then runs r.
func WithClient(r ClientRunner) Runner { return withClient{r} }

type withClient struct{ ClientRunner }

func (r withClient) Run(streams Streams, args []string) error {
	client, err := r.Client()
	if err != nil {
		return err
	}
	return r.ClientRunner.Run(streams, client, args)
}

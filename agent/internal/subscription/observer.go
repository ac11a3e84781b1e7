package subscription

import "context"

// Observer is told when a server begins and ends serving a query of another agent. blocks is set for a blocking
// query, and for one in a subscription. It must not block.
type Observer func(q any, blocks, begins bool)

type observerKey struct{}

// WithObserver returns the context for an RPC whose queries are observed.
func WithObserver(ctx context.Context, o Observer) context.Context {
	return context.WithValue(ctx, observerKey{}, o)
}

// ObserverOf returns the observer of an RPC, or one that does nothing.
func ObserverOf(ctx context.Context) Observer {
	if o, ok := ctx.Value(observerKey{}).(Observer); ok {
		return o
	}
	return func(any, bool, bool) {}
}

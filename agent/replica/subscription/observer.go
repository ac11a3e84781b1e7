package subscription

import "context"

// Observer is called when a server begins to serve a query of another agent, with begins set, and
// again when it stops. blocks is set for a blocking query, and for a query in a subscription. An
// Observer must not block.
type Observer func(q any, blocks, begins bool)

type observerKey struct{}

// WithObserver returns a context for an RPC, in which the server reports each query to o.
func WithObserver(ctx context.Context, o Observer) context.Context {
	return context.WithValue(ctx, observerKey{}, o)
}

// ObserverOf returns the observer that [WithObserver] has put in ctx. If there is none, it returns
// an observer that does nothing.
func ObserverOf(ctx context.Context) Observer {
	if o, ok := ctx.Value(observerKey{}).(Observer); ok {
		return o
	}
	return func(any, bool, bool) {}
}

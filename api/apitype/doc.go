// Package apitype holds the types that the agent's subsystems return to the HTTP API, and the
// interfaces that they implement for it. The subsystems therefore need not import the handlers.
package apitype

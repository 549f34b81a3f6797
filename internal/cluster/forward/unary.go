package forward

import (
	"context"
	"errors"
	"strings"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/cluster/ticket"
)

// ticketsKey is the metadata that has the ticket of a request with a call of its own. In the header of a stream, it says
// that the leader accepts tickets. Without that header, this release sends no writes, and ff0d5a77 sends no tickets.
const ticketsKey = "keelson-ticket-bin"

// ticketedPrefix precedes the service's name in a call with a ticket. An older release would ignore the ticket, and
// might apply the write in any term. It does not know this service, and so refuses the call. ff0d5a77 calls
// and serves these names, so they must not change.
const ticketedPrefix = "keelson.ticketed."

// Ticketed returns a registrar that registers services on g for requests with Request.Once. g is the server that only
// nodes can reach.
func Ticketed(g grpc.ServiceRegistrar) grpc.ServiceRegistrar { return ticketedRegistrar{g} }

type ticketedRegistrar struct{ g grpc.ServiceRegistrar }

// RegisterService implements grpc.ServiceRegistrar.
func (r ticketedRegistrar) RegisterService(desc *grpc.ServiceDesc, service any) {
	ticketed := &grpc.ServiceDesc{ServiceName: ticketedPrefix + desc.ServiceName, HandlerType: desc.HandlerType}
	for _, m := range desc.Methods {
		handler := m.Handler
		m.Handler = func(service any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			t, _, err := ticket.Parse([]byte(strings.Join(metadata.ValueFromIncomingContext(ctx, ticketsKey), "")))
			if err != nil {
				return nil, status.Error(codes.InvalidArgument, err.Error())
			}
			return handler(service, ticket.With(ctx, t), decode, intercept)
		}
		ticketed.Methods = append(ticketed.Methods, m)
	}
	r.g.RegisterService(ticketed, service)
}

// PlainMethod returns the full name of the method that a call reaches, whether or not it has a ticket.
func PlainMethod(name string) string { return strings.Replace(name, "/"+ticketedPrefix, "/", 1) }

// invoke is call, with a gRPC call of its own. It does not wait until this node shows the result.
func (l *link) invoke(ctx context.Context, r *Request, t ticket.Ticket) error {
	ctx = l.node.Outgoing(ctx)
	if t != (ticket.Ticket{}) {
		ctx = metadata.AppendToOutgoingContext(ctx, ticketsKey, string(t.Append(nil)))
		err := orOlderLeader(l.invokeUntil(ctx, l.ended, "/"+ticketedPrefix+strings.TrimPrefix(r.Method, "/"), r))
		if errors.Is(err, errOlderLeader) {
			l.logOlder()
		}
		return orUnanswered(err)
	}
	if r.ReadOnly {
		return l.invokeUntil(ctx, l.ended, r.Method, r)
	}
	// Only the leader can answer a change of members or users, and it still does so after it was replaced.
	return l.invokeUntil(ctx, nil, r.Method, r)
}

// invokeUntil calls method, and cancels the call when stop is closed.
func (l *link) invokeUntil(ctx context.Context, stop <-chan struct{}, method string, r *Request) error {
	ctx, cancel := until(ctx, stop)
	defer cancel()
	if err := l.leader.conn.Invoke(ctx, method, r.Message, r.Response); err != nil {
		return err
	}
	trace.SpanFromContext(ctx).AddEvent(answeredEvent)
	return nil
}

// until returns a context that is canceled when stop is closed.
func until(ctx context.Context, stop <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

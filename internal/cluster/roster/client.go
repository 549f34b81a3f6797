package roster

import (
	"context"
	"encoding/json"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// The gRPC method that reads and resizes the roster. Its request is a BytesValue with the JSON of a Resize, which changes
// nothing if it has no size. Its response has the JSON of the roster before the request.
const (
	Service = "keelson.roster.v1.Roster"
	Method  = "/" + Service + "/Resize"
)

// Ask sends a request to any member, and returns the roster as it was before.
func Ask(ctx context.Context, conn grpc.ClientConnInterface, to Resize) (before Roster, _ error) {
	request, _ := json.Marshal(to) // it has only plain values
	answer := new(wrapperspb.BytesValue)
	if err := conn.Invoke(ctx, Method, wrapperspb.Bytes(request), answer); err != nil {
		return before, err
	}
	err := json.Unmarshal(answer.Value, &before)
	return before, err
}

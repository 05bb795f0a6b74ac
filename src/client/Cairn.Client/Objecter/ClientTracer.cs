using System.Diagnostics;
using Cairn.Messaging.Tracing;

namespace Cairn.Client.Objecter;

/// <summary>
/// Creates a span for each operation on the activity source <c>Cairn.Client</c>. Without a listener, the cost is one
/// comparison per operation.
/// </summary>
internal static class ClientTracer
{
    private static readonly ActivitySource Source = new("Cairn.Client");

    /// <summary>Starts a span. Called on the application's thread, whose current activity becomes the parent.</summary>
    public static Activity? StartSpan(PendingOp op)
    {
        if (!Source.HasListeners())
        {
            return null;
        }

        Activity? span = Source.StartSpan(op.IsWrite ? "write" : "read", ActivityKind.Client);
        if (span is { IsAllDataRequested: true })
        {
            span.SetTag("cairn.pool", op.Pool);
            span.SetTag("cairn.object", op.Object?.ToString());
            span.SetTag("cairn.steps", string.Join(", ", op.Steps.Select(static s => s.Kind)));
            span.SetTag("cairn.bytes_sent", op.PayloadBytes);
        }

        return span;
    }
}

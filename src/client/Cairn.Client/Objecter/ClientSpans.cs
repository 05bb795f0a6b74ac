using System.Diagnostics;
using Cairn.Messaging.Tracing;

namespace Cairn.Client.Objecter;

/// <summary>
/// A span for each operation, for whoever listens to the activity source <c>Cairn.Client</c>. Without a listener an operation pays one
/// comparison.
/// </summary>
internal static class ClientSpans
{
    private static readonly ActivitySource Source = new("Cairn.Client");

    /// <summary>Called in the application's thread, whose current activity becomes the parent.</summary>
    public static Activity? Begin(PendingOp op)
    {
        Activity? span = Source.HasListeners() ? Source.Begin(op.IsWrite ? "write" : "read", ActivityKind.Client) : null;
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

using System.Buffers.Binary;
using System.Diagnostics;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.Tracing;

/// <summary>
/// Propagates a trace between processes by converting between .NET activities, <see cref="TraceParent"/> and the wire
/// format.
/// </summary>
/// <remarks>
/// An operation starts on one thread and ends on another, interleaved with thousands of others, so its span never
/// becomes the <see cref="Activity.Current"/> of either thread.
/// </remarks>
public static class TracePropagation
{
    /// <summary>The field number of <c>trace_parent</c> in the messages that have one.</summary>
    internal const int Field = 70;

    private const int TraceIdBytes = 16;
    private const int SpanIdBytes = 8;
    private const int WireBytes = TraceIdBytes + SpanIdBytes;

    /// <summary>Starts a span.</summary>
    /// <param name="parent">
    /// The parent span. If null, the thread's current activity is used, or a new trace is started.
    /// </param>
    /// <returns>The span, or null if there are no listeners.</returns>
    public static Activity? StartSpan(
        this ActivitySource source,
        string name,
        ActivityKind kind,
        TraceParent? parent = null
    )
    {
        Activity? current = Activity.Current;
        ActivityContext parentContext = parent is null ? default : ToActivityContext(parent);
        Activity? span = source.StartActivity(name, kind, parentContext);
        RestoreCurrentActivity(current);
        return span;
    }

    /// <summary>Ends a span, and marks it as failed if there is an error.</summary>
    /// <param name="error">The error message, or null on success.</param>
    public static void EndSpan(this Activity span, string? error = null)
    {
        Activity? current = Activity.Current;
        if (error is not null)
        {
            span.SetStatus(ActivityStatusCode.Error, error);
        }

        span.Stop();
        RestoreCurrentActivity(current);
    }

    /// <summary>
    /// Returns the span's context for propagation, or null if the span is not recorded, in which case other processes
    /// need not record theirs.
    /// </summary>
    public static TraceParent? ToTraceParent(this Activity span)
    {
        if (!span.Recorded || span.IdFormat != ActivityIdFormat.W3C)
        {
            return null;
        }

        Span<byte> bytes = stackalloc byte[WireBytes];
        span.TraceId.CopyTo(bytes[..TraceIdBytes]);
        span.SpanId.CopyTo(bytes[TraceIdBytes..]);
        return Read(bytes);
    }

    /// <returns>
    /// The context, or null if it is malformed. As W3C Trace Context requires, the operation then proceeds without a
    /// trace.
    /// </returns>
    internal static TraceParent? Read(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length != WireBytes)
        {
            return null;
        }

        UInt128 traceId = BinaryPrimitives.ReadUInt128BigEndian(bytes);
        ulong spanId = BinaryPrimitives.ReadUInt64BigEndian(bytes[TraceIdBytes..]);
        return new TraceParent(traceId, spanId);
    }

    internal static void Write(ProtoWriter writer, TraceParent parent) =>
        writer.WriteBytes(Field, ToBytes(parent, stackalloc byte[WireBytes]));

    // .NET does not allow a stopped activity to become current, and would leave ours in its place.
    private static void RestoreCurrentActivity(Activity? current) =>
        Activity.Current = current is { IsStopped: true } ? null : current;

    private static ActivityContext ToActivityContext(TraceParent parent)
    {
        Span<byte> bytes = ToBytes(parent, stackalloc byte[WireBytes]);
        return new ActivityContext(
            ActivityTraceId.CreateFromBytes(bytes[..TraceIdBytes]),
            ActivitySpanId.CreateFromBytes(bytes[TraceIdBytes..]),
            ActivityTraceFlags.Recorded,
            isRemote: true
        );
    }

    private static Span<byte> ToBytes(TraceParent parent, Span<byte> bytes)
    {
        BinaryPrimitives.WriteUInt128BigEndian(bytes, parent.TraceId);
        BinaryPrimitives.WriteUInt64BigEndian(bytes[TraceIdBytes..], parent.SpanId);
        return bytes;
    }
}

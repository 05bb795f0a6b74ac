using System.Buffers.Binary;
using System.Diagnostics;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.Tracing;

/// <summary>Carries a trace from one process to the next: between .NET's activities, <see cref="TraceParent"/> and the wire.</summary>
/// <remarks>
/// An operation begins in one thread and ends in another, between thousands of others. So its span never becomes the
/// <see cref="Activity.Current"/> of either thread.
/// </remarks>
public static class TraceContexts
{
    /// <summary>The number of <c>trace_parent</c> in the messages that have one.</summary>
    internal const int Field = 70;

    private const int TraceIdBytes = 16;
    private const int WireBytes = TraceIdBytes + 8;

    /// <summary>Begins a span.</summary>
    /// <param name="parent">Null: the thread's current activity, or else a new trace.</param>
    /// <returns>Null if nobody listens.</returns>
    public static Activity? Begin(this ActivitySource source, string name, ActivityKind kind, TraceParent? parent = null)
    {
        Activity? current = Activity.Current;
        Activity? span = source.StartActivity(name, kind, parent is null ? default : ContextOf(parent));
        Restore(current);
        return span;
    }

    /// <summary>Ends a span.</summary>
    /// <param name="error">What went wrong. Null: nothing.</param>
    public static void End(this Activity span, string? error = null)
    {
        Activity? current = Activity.Current;
        if (error is not null)
        {
            span.SetStatus(ActivityStatusCode.Error, error);
        }

        span.Stop();
        Restore(current);
    }

    /// <summary>The span as others are told of it. Null: it is not recorded, so they need not record theirs.</summary>
    public static TraceParent? AsParent(this Activity span)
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

    /// <returns>Null: it is malformed. As W3C wants it, the operation is then carried out without a trace.</returns>
    internal static TraceParent? Read(ReadOnlySpan<byte> bytes) => bytes.Length != WireBytes
        ? null
        : new TraceParent(BinaryPrimitives.ReadUInt128BigEndian(bytes), BinaryPrimitives.ReadUInt64BigEndian(bytes[TraceIdBytes..]));

    internal static void Write(ProtoWriter writer, TraceParent parent) => writer.Bytes(Field, ToBytes(parent, stackalloc byte[WireBytes]));

    // .NET refuses to make a stopped activity current, and would leave ours in its place.
    private static void Restore(Activity? current) => Activity.Current = current is { IsStopped: true } ? null : current;

    private static ActivityContext ContextOf(TraceParent parent)
    {
        Span<byte> bytes = ToBytes(parent, stackalloc byte[WireBytes]);
        return new ActivityContext(
            ActivityTraceId.CreateFromBytes(bytes[..TraceIdBytes]),
            ActivitySpanId.CreateFromBytes(bytes[TraceIdBytes..]),
            ActivityTraceFlags.Recorded,
            isRemote: true);
    }

    private static Span<byte> ToBytes(TraceParent parent, Span<byte> bytes)
    {
        BinaryPrimitives.WriteUInt128BigEndian(bytes, parent.TraceId);
        BinaryPrimitives.WriteUInt64BigEndian(bytes[TraceIdBytes..], parent.SpanId);
        return bytes;
    }
}

using System.Diagnostics;
using Cairn.Maps;
using Cairn.Messaging.Tracing;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Osd.Shards;
using Cairn.Pg.Messages;

namespace Cairn.Osd.Tracing;

/// <summary>
/// Manages the trace spans of one shard. An operation has a span on its primary, and a child span for each replica that
/// ends when its write is durable. PGs are unaware of tracing. When nothing is traced, each call costs one or two
/// comparisons.
/// </summary>
internal sealed class ShardTracer(ShardServices services)
{
    public const string SourceName = "Cairn.Osd";

    private static readonly ActivitySource Source = new(SourceName);

    private readonly Dictionary<(ulong Client, ulong Sequence), Activity> _operations = [];
    private readonly List<(PgId Pg, ulong Token, Activity Span)> _commits = [];

    /// <summary>Begins the span of a write that has just arrived at a replica.</summary>
    public static Activity? StartReplicaSpan(TraceParent? parent) =>
        parent is null ? null : Source.StartSpan("replica write", ActivityKind.Server, parent);

    /// <summary>
    /// Begins the span of a request that a PG has started. The span is backdated to the request's arrival.
    /// </summary>
    public void OnStarted(ClientRequest request)
    {
        OsdOp op = request.Op;
        if (
            !Source.HasListeners()
            || (op.Trace is null && Random.Shared.NextDouble() >= services.TraceRatio)
            || Source.StartSpan(op.IsWrite ? "primary write" : "primary read", ActivityKind.Server, op.Trace)
                is not { } span
        )
        {
            return;
        }

        span.AddEvent(new ActivityEvent("reached pg"));
        span.SetStartTime(span.StartTimeUtc.AddMicroseconds(request.ArrivedUs - request.StartedUs));
        span.SetTag("cairn.client", request.Connection.Peer.ToString());
        span.SetTag("cairn.pg", op.Pg.ToString());
        span.SetTag("cairn.object", op.Object?.ToString());
        span.SetTag("cairn.bytes_received", request.Payload.Length);
        request.Span = span;
        _operations[(op.Id.Client, op.Id.Sequence)] = span;
    }

    /// <summary>Ends the span of a request that was answered or rejected.</summary>
    /// <param name="status">The status of the reply, or null if the request was rejected.</param>
    public void OnFinished(ClientRequest request, OpStatus? status)
    {
        if (request.Span is { } span)
        {
            _operations.Remove((request.Op.Id.Client, request.Op.Id.Sequence));
            span.EndSpan(status == OpStatus.Ok ? null : status?.ToString() ?? "rejected; the client will resend");
        }
    }

    /// <summary>
    /// Returns the trace context to send with a message, or null unless the message is a traced write.
    /// </summary>
    public TraceParent? GetTraceParent(PgMessage message) =>
        _operations.Count > 0 && message is RepOp { Entry.Request: RequestId id }
            ? _operations.GetValueOrDefault((id.Client, id.Sequence))?.ToTraceParent()
            : null;

    /// <summary>
    /// Begins the commit span after the primary has submitted a request's transaction to its own store.
    /// </summary>
    public void OnSubmitted(ClientRequest request, ulong token)
    {
        if (request.Span?.ToTraceParent() is { } parent)
        {
            EndSpanOnCommit(Source.StartSpan("primary commit", ActivityKind.Internal, parent), request.Op.Pg, token);
        }
    }

    /// <summary>Ends a span when the PG's transaction with this token becomes durable.</summary>
    public void EndSpanOnCommit(Activity? span, PgId pg, ulong token)
    {
        if (span is not null)
        {
            _commits.Add((pg, token, span));
        }
    }

    /// <summary>Reports that the PG's transactions up to this token are durable.</summary>
    public void OnDurable(PgId pg, ulong token)
    {
        for (int i = _commits.Count - 1; i >= 0; i--)
        {
            if (_commits[i].Pg == pg && _commits[i].Token <= token)
            {
                _commits[i].Span.EndSpan();
                _commits.RemoveAt(i);
            }
        }
    }
}

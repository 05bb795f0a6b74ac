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

    private readonly Dictionary<OperationKey, Activity> _operations = [];
    private readonly List<PendingCommit> _commits = [];

    /// <summary>Begins the span of a write that has just arrived at a replica.</summary>
    public static Activity? StartReplicaSpan(TraceParent? parent) =>
        parent is null ? null : Source.StartSpan("replica write", ActivityKind.Server, parent);

    /// <summary>
    /// Begins the span of a request that a PG has started. The span is backdated to the request's arrival.
    /// </summary>
    public void OnStarted(ClientRequest request)
    {
        OsdOp op = request.Op;
        if (!Source.HasListeners())
        {
            return;
        }

        // An operation that its client traces is always traced. The OSD traces a random sample of the others.
        if (op.Trace is null && Random.Shared.NextDouble() >= services.TraceRatio)
        {
            return;
        }

        string name = op.IsWrite ? "primary write" : "primary read";
        Activity? span = Source.StartSpan(name, ActivityKind.Server, op.Trace);
        if (span is null)
        {
            return;
        }

        span.AddEvent(new ActivityEvent("reached pg"));
        long queuedUs = request.StartedUs - request.ArrivedUs;
        span.SetStartTime(span.StartTimeUtc.AddMicroseconds(-queuedUs));
        span.SetTag("cairn.client", request.Connection.Peer.ToString());
        span.SetTag("cairn.pg", op.Pg.ToString());
        span.SetTag("cairn.object", op.Object?.ToString());
        span.SetTag("cairn.bytes_received", request.Payload.Length);

        request.Span = span;
        _operations[OperationKey.From(op.Id)] = span;
    }

    /// <summary>Ends the span of a request that was answered or rejected.</summary>
    /// <param name="status">The status of the reply, or null if the request was rejected.</param>
    public void OnFinished(ClientRequest request, OpStatus? status)
    {
        Activity? span = request.Span;
        if (span is null)
        {
            return;
        }

        _operations.Remove(OperationKey.From(request.Op.Id));
        string? error = status switch
        {
            null => "rejected; the client will resend",
            OpStatus.Ok => null,
            _ => status.Value.ToString(),
        };
        span.EndSpan(error);
    }

    /// <summary>
    /// Returns the trace context to send with a message, or null unless the message is a traced write.
    /// </summary>
    public TraceParent? GetTraceParent(PgMessage message)
    {
        if (_operations.Count == 0 || message is not RepOp write)
        {
            return null;
        }

        Activity? span = _operations.GetValueOrDefault(OperationKey.From(write.Entry.Request));
        return span?.ToTraceParent();
    }

    /// <summary>
    /// Begins the commit span after the primary has submitted a request's transaction to its own store.
    /// </summary>
    /// <param name="pg">The ID of the hosted PG. Unlike the request's, it includes the erasure-coded shard.</param>
    public void OnSubmitted(ClientRequest request, PgId pg, ulong token)
    {
        TraceParent? parent = request.Span?.ToTraceParent();
        if (parent is not null)
        {
            Activity? span = Source.StartSpan("primary commit", ActivityKind.Internal, parent);
            EndSpanOnCommit(span, pg, token);
        }
    }

    /// <summary>Ends a span when the PG's transaction with this token becomes durable.</summary>
    public void EndSpanOnCommit(Activity? span, PgId pg, ulong token)
    {
        if (span is not null)
        {
            _commits.Add(new PendingCommit(pg, token, span));
        }
    }

    /// <summary>Reports that the PG's transactions up to this token are durable.</summary>
    public void OnDurable(PgId pg, ulong token)
    {
        for (int i = _commits.Count - 1; i >= 0; i--)
        {
            PendingCommit commit = _commits[i];
            if (commit.Pg == pg && commit.Token <= token)
            {
                commit.Span.EndSpan();
                _commits.RemoveAt(i);
            }
        }
    }

    /// <summary>A request ID without its sender.</summary>
    private readonly record struct OperationKey(ulong Client, ulong Sequence)
    {
        public static OperationKey From(RequestId id) => new(id.Client, id.Sequence);
    }

    /// <summary>A span that ends when a transaction of a PG is durable.</summary>
    private readonly record struct PendingCommit(PgId Pg, ulong Token, Activity Span);
}

using System.Diagnostics;
using Cairn.Maps;
using Cairn.Messaging.Tracing;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Osd.Shards;
using Cairn.Pg.Messages;

namespace Cairn.Osd.Tracing;

/// <summary>
/// The spans of one shard. An operation has a span at its primary, and a child span for each copy until that is durable. PGs know nothing
/// of them. While nothing is traced, each call here costs a comparison or two.
/// </summary>
internal sealed class OsdSpans(ShardServices services)
{
    public const string SourceName = "Cairn.Osd";

    private static readonly ActivitySource Source = new(SourceName);

    private readonly Dictionary<(ulong Client, ulong Sequence), Activity> _operations = [];
    private readonly List<(PgId Pg, ulong Token, Activity Span)> _commits = [];

    /// <summary>Begins the span of a write that has just arrived at a replica.</summary>
    public static Activity? BeginReplica(TraceParent? parent) =>
        parent is null ? null : Source.Begin("replica write", ActivityKind.Server, parent);

    /// <summary>A PG takes a request. Its span begins at its arrival.</summary>
    public void OnTaken(ClientRequest request)
    {
        OsdOp op = request.Op;
        if (!Source.HasListeners() || (op.Trace is null && Random.Shared.NextDouble() >= services.TraceRatio)
            || Source.Begin(op.IsWrite ? "primary write" : "primary read", ActivityKind.Server, op.Trace) is not { } span)
        {
            return;
        }

        span.AddEvent(new ActivityEvent("taken by the PG"));
        span.SetStartTime(span.StartTimeUtc.AddMicroseconds(request.ArrivedUs - request.TakenUs));
        span.SetTag("cairn.client", request.Connection.Peer.ToString());
        span.SetTag("cairn.pg", op.Pg.ToString());
        span.SetTag("cairn.object", op.Object?.ToString());
        span.SetTag("cairn.bytes_received", request.Payload.Length);
        request.Span = span;
        _operations[(op.Id.Client, op.Id.Sequence)] = span;
    }

    /// <summary>A request was answered, or given back to its client.</summary>
    /// <param name="status">Null: it was given back.</param>
    public void OnFinished(ClientRequest request, OpStatus? status)
    {
        if (request.Span is { } span)
        {
            _operations.Remove((request.Op.Id.Client, request.Op.Id.Sequence));
            span.End(status == OpStatus.Ok ? null : status?.ToString() ?? "given back to the client");
        }
    }

    /// <summary>What to tell the receiver of a message. Null unless the message is a write that is traced.</summary>
    public TraceParent? ParentOf(PgMessage message) =>
        _operations.Count > 0 && message is RepOp { Entry.Request: RequestId id }
            ? _operations.GetValueOrDefault((id.Client, id.Sequence))?.AsParent()
            : null;

    /// <summary>The primary has given a request's transaction to its own store.</summary>
    public void OnSubmitted(ClientRequest request, ulong token)
    {
        if (request.Span?.AsParent() is { } parent)
        {
            EndWhenDurable(Source.Begin("primary commit", ActivityKind.Internal, parent), request.Op.Pg, token);
        }
    }

    /// <summary>Has a span end when the PG's transaction with this token is durable.</summary>
    public void EndWhenDurable(Activity? span, PgId pg, ulong token)
    {
        if (span is not null)
        {
            _commits.Add((pg, token, span));
        }
    }

    /// <summary>The PG's transactions up to this token are durable.</summary>
    public void OnDurable(PgId pg, ulong token)
    {
        for (int i = _commits.Count - 1; i >= 0; i--)
        {
            if (_commits[i].Pg == pg && _commits[i].Token <= token)
            {
                _commits[i].Span.End();
                _commits.RemoveAt(i);
            }
        }
    }
}

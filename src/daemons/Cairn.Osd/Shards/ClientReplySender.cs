using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects.Operations;
using Cairn.Osd.Tracing;
using Cairn.Pg.Effects;

namespace Cairn.Osd.Shards;

/// <summary>Sends replies to client operations.</summary>
internal sealed class ClientReplySender(
    ShardServices services,
    InFlightRequestTable requestTable,
    BufferRegistry buffers,
    DiskScheduler disk,
    OpCounters opCounters,
    ShardTracer tracer
)
{
    private readonly List<ReadOnlyMemory<byte>> _data = [];

    /// <summary>The operations that wait for other clients. See <see cref="ParkClientOp"/>.</summary>
    private readonly Dictionary<long, (IFrameSink Connection, Epoch MapEpoch)> _parked = [];

    public void SendReply(long token, OsdOpReply reply)
    {
        if (!requestTable.TryRemove(token, out ClientRequest? request))
        {
            _ = _parked.Remove(token, out var parked) && parked.Connection.Send(new OsdOpReplyFrame(reply));
            return;
        }

        _data.Clear();
        CollectReplyBuffers(reply, _data);
        long bytes = ReplySizeEstimator.GetActualSize(reply);
        request.Connection.Send(
            new OsdOpReplyFrame(reply),
            RetainBudgetUntilSent(request, bytes, buffers.Retain(_data))
        );
        long now = services.Clock.MonotonicUs;
        RecordStats(request, bytes, now - request.ArrivedUs);
        services.SlowOps.Record(request, reply.Status, now, services.Clock);
        tracer.OnFinished(request, reply.Status);
        disk.OnReplied(request, bytes, now);
        requestTable.Release(request);
    }

    /// <summary>
    /// Rejects a request that the PG will not execute. The client resends it to another OSD, or retries later.
    /// </summary>
    public void Reject(PgHost host, DropClientOp drop)
    {
        if (requestTable.TryRemove(drop.ConnectionToken, out ClientRequest? request))
        {
            uint backoff = drop.IsBackoff ? host.IssueBackoff(request) : 0;
            request.Connection.Send(new OpRejectedFrame(drop.Id, request.Op.MapEpoch, drop.MapEpoch, backoff));
            tracer.OnFinished(request, null);
            requestTable.Release(request);
        }
        else if (_parked.Remove(drop.ConnectionToken, out var parked))
        {
            parked.Connection.Send(new OpRejectedFrame(drop.Id, parked.MapEpoch, drop.MapEpoch));
        }
    }

    public void Park(long token)
    {
        if (requestTable.TryRemove(token, out ClientRequest? request))
        {
            _parked.Add(token, (request.Connection, request.Op.MapEpoch));
            tracer.OnFinished(request, OpStatus.Ok);
            requestTable.Release(request);
        }
    }

    /// <summary>
    /// Collects the memory that a reply is sent from. Some of it may belong to the request, if an operation reads what
    /// it has just written.
    /// </summary>
    internal static void CollectReplyBuffers(OsdOpReply reply, List<ReadOnlyMemory<byte>> data)
    {
        for (int i = 0; i < reply.Results.Count; i++)
        {
            StepResult result = reply.Results[i];
            data.Add(result.Data);
            for (int j = 0; j < result.Values.Count; j++)
            {
                data.Add(result.Values[j].Value);
            }
        }
    }

    private void RecordStats(ClientRequest request, long replyBytes, long latencyUs)
    {
        bool isWrite = request.Op.IsWrite;
        long bytes = isWrite ? request.Payload.Length : replyBytes;
        (isWrite ? opCounters.Writes : opCounters.Reads).Add(bytes, latencyUs);
        opCounters.Clients.Add(
            request.Connection.Peer,
            request.Connection.Host,
            request.Op.Pg.Pool,
            isWrite,
            bytes,
            latencyUs
        );
    }

    /// <summary>
    /// Makes a reply hold its request's share of the OSD's memory budget until the client has received it, so that a
    /// slow reader cannot take memory from other clients.
    /// </summary>
    /// <param name="bytes">The size of the reply.</param>
    /// <param name="owners">The owners of the data that the reply is sent from.</param>
    private static IDisposable? RetainBudgetUntilSent(ClientRequest request, long bytes, IDisposable? owners)
    {
        request.Payload.ReserveForReply(bytes);
        IDisposable? part =
            bytes == 0 ? null
            : request.Buffer is not { } buffer ? request.Payload.Retain()
            : buffer.TryRetain() ? buffer
            : null;
        return part is null ? owners
            : owners is null ? part
            : new DisposablePair(owners, part);
    }

    /// <summary>Combines two owners, because a frame can have only one.</summary>
    private sealed class DisposablePair(IDisposable one, IDisposable other) : IDisposable
    {
        public void Dispose()
        {
            one.Dispose();
            other.Dispose();
        }
    }
}

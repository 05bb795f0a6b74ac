using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects.Operations;
using Cairn.Osd.Scheduling;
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
    FairClientQueue<ClientRequest> fairQueue,
    ShardTracer tracer
)
{
    /// <summary>
    /// A frame without data counts against its client's budget only if more than this is waiting on its connection.
    /// </summary>
    private const int MaxUnchargedQueueBytes = 16 << 10;

    /// <summary>The memory of the current reply. The list is reused to avoid an allocation.</summary>
    private readonly List<ReadOnlyMemory<byte>> _replyData = [];

    /// <summary>The operations that wait for other clients. See <see cref="ParkClientOp"/>.</summary>
    private readonly Dictionary<long, ParkedRequest> _parked = [];

    /// <summary>Sends the reply to an in-flight or parked request, and releases the request.</summary>
    public void SendReply(long token, OsdOpReply reply)
    {
        if (!requestTable.TryRemove(token, out ClientRequest? request))
        {
            ReplyToParkedRequest(token, reply);
            return;
        }

        long reservedBytes = request.Reservation?.Bytes ?? 0;
        long replyBytes = ReplySizeEstimator.GetActualSize(reply);
        SendRetainingBuffers(request, reply, replyBytes);

        long nowUs = services.Clock.MonotonicUs;
        RecordStats(request, replyBytes, latencyUs: nowUs - request.ArrivedUs);
        services.SlowOps.Record(request, reply.Status, nowUs, services.Clock);
        tracer.OnFinished(request, reply.Status);
        disk.OnReplied(request, replyBytes, nowUs);
        ChargeIfOversized(request, reservedBytes, replyBytes, nowUs);
        if (request.WindowEntry is not null)
        {
            long bytes = request.GetLoadBytes(replyBytes);
            fairQueue.OnCompleted(request.Connection.Credential, bytes, request.StartedUs, nowUs);
        }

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
            SendAndCharge(
                request.Connection,
                new OpRejectedFrame(drop.Id, request.Op.MapEpoch, drop.MapEpoch, backoff)
            );
            tracer.OnFinished(request, status: null);
            requestTable.Release(request);
        }
        else if (_parked.Remove(drop.ConnectionToken, out ParkedRequest parked))
        {
            SendAndCharge(parked.Connection, new OpRejectedFrame(drop.Id, parked.MapEpoch, drop.MapEpoch));
        }
    }

    /// <summary>
    /// Releases a request that now waits for other clients, and keeps only what is needed to answer it later.
    /// </summary>
    public void Park(long token)
    {
        if (requestTable.TryRemove(token, out ClientRequest? request))
        {
            _parked.Add(token, new ParkedRequest(request.Connection, request.Op.MapEpoch));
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

    /// <summary>Delays a client's next requests if the one that has just ended has handled very much data.</summary>
    private void ChargeIfOversized(ClientRequest request, long reservedBytes, long replyBytes, long nowUs)
    {
        const long MaxOrdinaryBytes = FairClientQueue<ClientRequest>.MaxOrdinaryBytes;
        if (request.DataBytes > MaxOrdinaryBytes)
        {
            fairQueue.ChargeOversized(request.Connection.Credential, request.DataBytes, request.StartedUs, nowUs);
            return;
        }

        // The reply has many omap values, the object has grown since the request arrived, or a write needed a lot of
        // parity. The queue cannot recognize the next such request, so it pauses all of them.
        long unexpectedBytes = Math.Max(replyBytes, reservedBytes - request.Memory.TotalBytes);
        if (unexpectedBytes > MaxOrdinaryBytes)
        {
            long transferUs = unexpectedBytes / FairClientQueue<ClientRequest>.NetworkBytesPerUs;
            fairQueue.Charge(request.Connection.Credential, request.StartedUs, nowUs + transferUs);
        }
    }

    private void RecordStats(ClientRequest request, long replyBytes, long latencyUs)
    {
        bool isWrite = request.Op.IsWrite;
        long bytes = isWrite ? request.Payload.Length : replyBytes;
        OpLatencyHistogram histogram = isWrite ? opCounters.Writes : opCounters.Reads;
        histogram.Add(bytes, latencyUs);

        IFrameSink client = request.Connection;
        opCounters.Clients.Add(client.Peer, client.Host, request.Op.Pg.Pool, isWrite, bytes, latencyUs);
    }

    /// <summary>
    /// Answers a parked request, if there is one. It has already been released, and only its connection is left.
    /// </summary>
    private void ReplyToParkedRequest(long token, OsdOpReply reply)
    {
        if (_parked.Remove(token, out ParkedRequest parked))
        {
            SendAndCharge(parked.Connection, new OsdOpReplyFrame(reply));
        }
    }

    /// <summary>
    /// Sends a frame whose request no longer holds any budget. The frame is charged to its client until it has been
    /// sent, so that a client that does not read cannot make the OSD queue frames on any number of connections.
    /// </summary>
    private void SendAndCharge(IFrameSink connection, Frame frame)
    {
        ClientReceiveBudget share = services.RequestBudget.GetClientBudget(connection.Credential);
        connection.Send(frame, share.Charge(frame.PayloadLength));
    }

    /// <summary>
    /// Sends a reply in a frame that keeps the reply's buffers and the request's memory budget until it has been sent.
    /// </summary>
    private void SendRetainingBuffers(ClientRequest request, OsdOpReply reply, long replyBytes)
    {
        _replyData.Clear();
        CollectReplyBuffers(reply, _replyData);
        var frame = new OsdOpReplyFrame(reply);
        IDisposable? dataOwners = buffers.Retain(_replyData);
        IDisposable? budgetOwner = RetainBudgetUntilSent(request, replyBytes);
        IDisposable? reservation = requestTable.TakeReservationForReply(request, replyBytes);

        // The data is released first, so that the operation that gets the reservation next can reuse its buffers.
        request.Connection.Send(frame, CombineOwners(dataOwners, CombineOwners(budgetOwner, reservation)));
    }

    /// <summary>
    /// Makes a reply hold its request's share of the OSD's memory budget until the client has received it, so that a
    /// slow reader cannot take memory from other clients.
    /// </summary>
    /// <returns>A reference to the request's payload, which carries that share, or null if none is held.</returns>
    private static IDisposable? RetainBudgetUntilSent(ClientRequest request, long replyBytes)
    {
        request.Payload.ReserveForReply(replyBytes);
        if (replyBytes == 0 && request.Connection.QueuedBytes <= MaxUnchargedQueueBytes)
        {
            return null;
        }

        // A payload with data is owned by its registered buffer, which counts the references to it.
        RefCountedBuffer? buffer = request.Buffer;
        if (buffer is null)
        {
            return request.Payload.Retain();
        }

        return buffer.TryRetain() ? buffer : null;
    }

    private static IDisposable? CombineOwners(IDisposable? first, IDisposable? second)
    {
        if (first is null || second is null)
        {
            return first ?? second;
        }

        return new DisposablePair(first, second);
    }

    private readonly record struct ParkedRequest(IFrameSink Connection, Epoch MapEpoch);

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

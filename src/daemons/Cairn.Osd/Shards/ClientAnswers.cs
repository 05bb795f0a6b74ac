using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects.Operations;
using Cairn.Osd.Tracing;
using Cairn.Pg.Effects;

namespace Cairn.Osd.Shards;

/// <summary>Sends clients the answers to their operations.</summary>
internal sealed class ClientAnswers(
    ShardServices services, OpenRequests open, LentBuffers buffers, DiskTurns disk, AnswerCounts counts, OsdSpans spans)
{
    private readonly List<ReadOnlyMemory<byte>> _data = [];

    public void Answer(long token, OsdOpReply reply)
    {
        if (!open.TryTake(token, out ClientRequest? request))
        {
            return;
        }

        _data.Clear();
        CollectData(reply, _data);
        long bytes = AnswerSize.Of(reply);
        request.Connection.Send(new OsdOpReplyFrame(reply), KeepRoom(request, bytes, buffers.Retain(_data, toSend: true)));
        long now = services.Clock.MonotonicUs;
        Count(request, bytes, now - request.ArrivedUs);
        services.SlowOps.Note(request, reply.Status, now, services.Clock);
        spans.OnFinished(request, reply.Status);
        disk.OnAnswered(request, bytes, now);
        open.Finish(request);
    }

    /// <summary>Returns a request that the PG does not carry out. Its client asks another OSD, or asks again later.</summary>
    public void GiveBack(PgHost host, DropClientOp drop)
    {
        if (open.TryTake(drop.ConnectionToken, out ClientRequest? request))
        {
            uint backoff = drop.IsToBackOff ? host.OrderBackoff(request) : 0;
            request.Connection.Send(new OpRejectedFrame(drop.Id, request.Op.MapEpoch, drop.MapEpoch, backoff));
            spans.OnFinished(request, null);
            open.Finish(request);
        }
    }

    /// <summary>
    /// Lists the memory that an answer is sent from. Some of it may belong to the request, when an operation reads what it has just
    /// written.
    /// </summary>
    internal static void CollectData(OsdOpReply reply, List<ReadOnlyMemory<byte>> data)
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

    private void Count(ClientRequest request, long answerBytes, long tookUs)
    {
        bool isWrite = request.Op.IsWrite;
        long bytes = isWrite ? request.Payload.Length : answerBytes;
        (isWrite ? counts.Writes : counts.Reads).Add(bytes, tookUs);
        counts.Clients.Add(request.Connection.Peer, request.Connection.Host, request.Op.Pg.Pool, isWrite, bytes, tookUs);
    }

    /// <summary>
    /// Has an answer keep its request's share of the OSD's memory budget until the client has received it. So a client that reads slowly
    /// gets no more memory than others leave.
    /// </summary>
    /// <param name="bytes">The size of the answer.</param>
    /// <param name="owners">The owners of the data that the answer is sent from.</param>
    private static IDisposable? KeepRoom(ClientRequest request, long bytes, IDisposable? owners)
    {
        request.Payload.ReckonWithAnswer(bytes);
        IDisposable? part = bytes == 0 ? null
            : request.Buffer is not { } buffer ? request.Payload.Retain()
            : buffer.TryRetain() ? buffer : null;
        return part is null ? owners : owners is null ? part : new Both(owners, part);
    }

    /// <summary>Disposes two owners, where a frame can have only one.</summary>
    private sealed class Both(IDisposable one, IDisposable other) : IDisposable
    {
        public void Dispose()
        {
            one.Dispose();
            other.Dispose();
        }
    }
}

using Cairn.Common;
using Cairn.Hosting;
using Cairn.Hosting.Wire;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Security;

namespace Cairn.Osd.Gateway;

/// <summary>
/// Receives the answer to one operation that came as a gRPC call. It is disposed when the client has the answer, or the call has ended.
/// </summary>
/// <param name="ended">Cancelled when the call ends.</param>
internal sealed class CallReply(Credential peer, string host, CancellationToken ended) : IFrameSink, IDisposable
{
    /// <summary>The answer's share of the OSD's memory budget, held until this object is disposed.</summary>
    private IDisposable? _room;

    private readonly TaskCompletionSource<OperateReply?> _answer = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public EntityName Peer => peer.Name;

    public Credential Credential => peer;

    public string Host => host;

    public bool IsClosed => ended.IsCancellationRequested;

    /// <summary>Null: the PG dropped the operation, since another OSD leads it now.</summary>
    public Task<OperateReply?> Answer => _answer.Task;

    public bool Send(Frame frame, IDisposable? release = null)
    {
        OperateReply? answer = frame is OsdOpReplyFrame reply ? OperationMessages.Write(reply.Reply) : null;
        if (release is not null && (answer is null || Interlocked.CompareExchange(ref _room, release, null) is not null))
        {
            release.Dispose(); // The gateway will try again, and needs the room for that. Or the call has ended.
        }

        return _answer.TrySetResult(answer);
    }

    public void Dispose() => Interlocked.Exchange(ref _room, PooledBuffer.Empty)?.Dispose();
}

using Cairn.Common;
using Cairn.Hosting;
using Cairn.Hosting.Wire;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Security;
using Grpc.Core;

namespace Cairn.Osd.Gateway;

/// <summary>
/// Receives the reply to one operation that arrived as a gRPC call. It is disposed when the reply has been sent or the
/// call has ended.
/// </summary>
/// <param name="callEnded">Canceled when the call ends.</param>
internal sealed class GrpcReplySink(Credential peer, string host, CancellationToken callEnded) : IFrameSink, IDisposable
{
    /// <summary>The reply's reservation in the OSD's memory budget, held until this object is disposed.</summary>
    private IDisposable? _reservation;

    private readonly TaskCompletionSource<OperateReply?> _result = new(
        TaskCreationOptions.RunContinuationsAsynchronously
    );

    public EntityName Peer => peer.Name;

    public Credential Credential => peer;

    public string Host => host;

    public bool IsClosed => callEnded.IsCancellationRequested;

    /// <summary>The reply, or null if the PG dropped the operation because another OSD is now its primary.</summary>
    public Task<OperateReply?> Result => _result.Task;

    /// <summary>Whether the operation was dropped without being executed. Valid once there is a result.</summary>
    public bool WasDroppedUnexecuted { get; private set; }

    public bool Send(Frame frame, IDisposable? release = null)
    {
        if (frame.PayloadLength > GrpcChannelFactory.MaxMessageBytes)
        {
            // The server would refuse to send the reply, but only after it has been copied twice.
            release?.Dispose();
            string message =
                $"the reply has {frame.PayloadLength} bytes, which exceeds the limit of "
                + $"{GrpcChannelFactory.MaxMessageBytes} for a gRPC message; read the object in several parts";
            return _result.TrySetException(new RpcException(new Status(StatusCode.ResourceExhausted, message)));
        }

        // A PG drops a write that it has executed only after its interval has ended, which takes a newer map.
        WasDroppedUnexecuted = frame is OpRejectedFrame rejection && rejection.Epoch <= rejection.OpEpoch;

        OperateReply? result = frame is OsdOpReplyFrame reply ? OperationMessageCodec.EncodeReply(reply.Reply) : null;
        if (release is not null)
        {
            // Without a reply, the gateway will retry the operation and needs the memory for that.
            bool isKept = result is not null && TryKeepReservation(release);
            if (!isKept)
            {
                release.Dispose();
            }
        }

        return _result.TrySetResult(result);
    }

    public void Dispose()
    {
        // The empty buffer fills the field, so that a reply that arrives later cannot leave its reservation here.
        IDisposable? reservation = Interlocked.Exchange(ref _reservation, PooledBuffer.Empty);
        reservation?.Dispose();
    }

    /// <summary>Keeps a reservation until this object is disposed.</summary>
    /// <returns>False if the call has ended. The caller then still owns the reservation.</returns>
    private bool TryKeepReservation(IDisposable reservation) =>
        Interlocked.CompareExchange(ref _reservation, reservation, null) is null;
}

using System.Collections.Concurrent;
using Cairn.Admin;
using Cairn.Client;
using Cairn.Csi.Wire;
using Cairn.Messaging;
using Grpc.Core;
using Grpc.Core.Interceptors;
using Microsoft.Extensions.Logging;

namespace Cairn.Csi;

/// <summary>
/// Limits the duration of each call, allows one change to a volume at a time, and gives each failure its status code.
/// </summary>
internal sealed class CallInterceptor(TimeSpan limit, TimeProvider time, ILogger logger) : Interceptor
{
    private const string TokenKey = "token";

    private static readonly TimeSpan TurnInterval = TimeSpan.FromMilliseconds(20);

    private readonly ConcurrentDictionary<string, string> _running = [];

    /// <summary>Returns the token that is canceled when the call has ended, for whatever reason.</summary>
    public static CancellationToken GetToken(ServerCallContext call) => (CancellationToken)call.UserState[TokenKey];

    public override async Task<TResponse> UnaryServerHandler<TRequest, TResponse>(
        TRequest request,
        ServerCallContext context,
        UnaryServerMethod<TRequest, TResponse> continuation
    )
    {
        (string method, string? subject) = (Path.GetFileName(context.Method), GetSubject(request));
        while (subject is { Length: > 0 } && !_running.TryAdd(subject, method))
        {
            // Pods that share a volume start at the same time, and would be slowed by the kubelet's backoff.
            string running = _running.GetValueOrDefault(subject, method);
            await (
                request is NodePublishVolumeRequest && running == method
                    ? Task.Delay(TurnInterval, time, context.CancellationToken)
                    : throw Error(StatusCode.Aborted, $"another call for {subject} is in progress ({running})")
            );
        }

        using TimeoutSource timeout = new(limit, time, context.CancellationToken);
        context.UserState[TokenKey] = timeout.Token;
        try
        {
            // Cleaning up after a cancellation may wait for the cluster too, which must not delay the reply.
            return await continuation(request, context).WaitAsync(timeout.Token);
        }
        catch (Exception e) when (Translate(e) is { } status)
        {
            logger.CallFailed($"{method} {subject}".TrimEnd(), status.StatusCode, status.Detail);
            throw new RpcException(status);
        }
        finally
        {
            _running.TryRemove(subject ?? "", out _);
        }
    }

    /// <returns>What the call changes, or null if it changes nothing.</returns>
    private static string? GetSubject(object request) =>
        request switch
        {
            CreateVolumeRequest r => r.Name,
            DeleteVolumeRequest r => r.VolumeId,
            ControllerPublishVolumeRequest r => r.VolumeId,
            ControllerUnpublishVolumeRequest r => r.VolumeId,
            ControllerExpandVolumeRequest r => r.VolumeId,
            ControllerModifyVolumeRequest r => r.VolumeId,
            CreateSnapshotRequest r => r.Name,
            DeleteSnapshotRequest r => r.SnapshotId,
            CreateVolumeGroupSnapshotRequest r => r.Name,
            DeleteVolumeGroupSnapshotRequest r => r.GroupSnapshotId,
            NodeStageVolumeRequest r => r.VolumeId,
            NodeUnstageVolumeRequest r => r.VolumeId,
            NodeExpandVolumeRequest r => r.VolumeId,
            NodePublishVolumeRequest r => r.VolumeId,
            NodeUnpublishVolumeRequest r => r.TargetPath, // It must not wait for a publish, which needs the cluster.
            _ => null,
        };

    /// <remarks>
    /// A caller takes most codes as proof that nothing was changed, so any doubt is reported as UNAVAILABLE.
    /// </remarks>
    private static StatusCode ToStatusCode(ErrorCode code) =>
        code switch
        {
            ErrorCode.VolumeNotFound
            or ErrorCode.SnapshotNotFound
            or ErrorCode.PoolNotFound
            or ErrorCode.ClientNotFound => StatusCode.NotFound,
            ErrorCode.VolumeExists or ErrorCode.SnapshotExists or ErrorCode.VolumeAttached => StatusCode.AlreadyExists,
            ErrorCode.InvalidArgument or ErrorCode.InvalidName or ErrorCode.WrongKey => StatusCode.InvalidArgument,
            ErrorCode.PermissionDenied => StatusCode.PermissionDenied,
            ErrorCode.LimitExceeded or ErrorCode.QuotaExceeded or ErrorCode.NoSpace => StatusCode.ResourceExhausted,
            ErrorCode.VolumeBusy or ErrorCode.ConcurrentChange => StatusCode.Aborted,
            ErrorCode.ConfirmationRequired => StatusCode.Aborted, // Another call has just expanded the volume further.
            ErrorCode.VolumeInUse
            or ErrorCode.VolumeMounted
            or ErrorCode.VolumeFenced
            or ErrorCode.VolumeDamaged
            or ErrorCode.VolumeRestoring
            or ErrorCode.VolumeIncomplete
            or ErrorCode.UpgradeRequired
            or ErrorCode.IoError
            or ErrorCode.NotEmpty
            or ErrorCode.NotEncrypted => StatusCode.FailedPrecondition,
            _ => StatusCode.Unavailable,
        };

    private Status? Translate(Exception e) =>
        e switch
        {
            RpcException rpc => rpc.Status,
            OperationCanceledException => new Status(
                StatusCode.DeadlineExceeded,
                $"the call was canceled or took more than {limit.TotalSeconds} s; check 'cairn health'"
            ),
            CairnException => new Status(ToStatusCode(AdminException.From(e).Reason), e.Message),
            _ => CsiCommandLine.IsExpected(e) ? new Status(StatusCode.Internal, e.Message) : null,
        };
}

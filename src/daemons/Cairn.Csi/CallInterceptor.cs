using System.Collections.Concurrent;
using Cairn.Admin;
using Cairn.Client;
using Cairn.Csi.Wire;
using Cairn.Messaging;
using Grpc.Core;
using Grpc.Core.Interceptors;
using Microsoft.Extensions.Logging;
using Mode = Cairn.Csi.Wire.VolumeCapability.Types.AccessMode.Types.Mode;

namespace Cairn.Csi;

/// <summary>Limits the duration of each call, allows one change to a volume at a time, and gives each failure its status code.</summary>
internal sealed class CallInterceptor(TimeSpan limit, TimeProvider time, ILogger logger) : Interceptor
{
    private const string TokenKey = "token";
    private const string LockKey = "lock";

    private readonly ConcurrentDictionary<string, string> _running = [];

    /// <summary>Returns the token that is canceled when the call has ended, for whatever reason.</summary>
    public static CancellationToken GetToken(ServerCallContext call) => (CancellationToken)call.UserState[TokenKey];

    /// <summary>Excludes other changes to a volume for the rest of the call, or aborts the call if one is in progress.</summary>
    public static void Lock(ServerCallContext call, string volume) => ((Action<string>)call.UserState[LockKey])(volume);

    public override async Task<TResponse> UnaryServerHandler<TRequest, TResponse>(
        TRequest request, ServerCallContext context, UnaryServerMethod<TRequest, TResponse> continuation)
    {
        (string method, string? subject) = (Path.GetFileName(context.Method), GetSubject(request));
        using TimeoutSource timeout = new(limit, time, context.CancellationToken);
        (CancellationToken token, HashSet<string> held) = (timeout.Token, []);
        void Acquire(string? name)
        {
            lock (held)
            {
                token.ThrowIfCancellationRequested(); // The call may have released its locks already.
                if (name is { Length: > 0 } && !held.Contains(name))
                {
                    held.Add(_running.TryAdd(name, method)
                        ? name
                        : throw Error(StatusCode.Aborted, $"another call for {name} is in progress ({_running.GetValueOrDefault(name)})"));
                }
            }
        }

        (context.UserState[TokenKey], context.UserState[LockKey]) = (token, (Action<string>)Acquire);
        try
        {
            Acquire(subject);
            // Cleaning up after a cancellation may wait for the cluster too, which must not delay the reply.
            return await continuation(request, context).WaitAsync(token);
        }
        catch (Exception e) when (Translate(e) is { } status)
        {
            logger.CallFailed($"{method} {subject}".TrimEnd(), status.StatusCode, status.Detail);
            throw new RpcException(status);
        }
        finally
        {
            lock (held)
            {
                foreach (string name in held)
                {
                    _running.TryRemove(name, out _);
                }
            }
        }
    }

    /// <returns>What the call changes, or null if it changes nothing.</returns>
    private static string? GetSubject(object request) => request switch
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
        NodePublishVolumeRequest { VolumeCapability.AccessMode.Mode: Mode.SingleNodeSingleWriter } r => r.VolumeId,
        NodePublishVolumeRequest { VolumeCapability.Block: not null } r => r.VolumeId, // It must not race with unstaging.
        NodePublishVolumeRequest r => r.TargetPath, // Pods that share a volume start at the same time.
        NodeUnpublishVolumeRequest r => r.TargetPath,
        _ => null,
    };

    /// <remarks>A caller takes most codes as proof that nothing was changed, so any doubt is reported as UNAVAILABLE.</remarks>
    private static StatusCode ToStatusCode(ErrorCode code) => code switch
    {
        ErrorCode.VolumeNotFound or ErrorCode.SnapshotNotFound or ErrorCode.PoolNotFound or ErrorCode.ClientNotFound => StatusCode.NotFound,
        ErrorCode.VolumeExists or ErrorCode.SnapshotExists or ErrorCode.VolumeAttached => StatusCode.AlreadyExists,
        ErrorCode.InvalidArgument or ErrorCode.InvalidName => StatusCode.InvalidArgument,
        ErrorCode.PermissionDenied => StatusCode.PermissionDenied,
        ErrorCode.LimitExceeded or ErrorCode.QuotaExceeded or ErrorCode.NoSpace => StatusCode.ResourceExhausted,
        ErrorCode.VolumeBusy or ErrorCode.ConcurrentChange => StatusCode.Aborted,
        ErrorCode.ConfirmationRequired => StatusCode.Aborted, // Another call has just expanded the volume further.
        ErrorCode.VolumeInUse or ErrorCode.VolumeMounted or ErrorCode.VolumeFenced or ErrorCode.VolumeDamaged or ErrorCode.VolumeRestoring
            or ErrorCode.VolumeIncomplete or ErrorCode.UpgradeRequired or ErrorCode.IoError => StatusCode.FailedPrecondition,
        _ => StatusCode.Unavailable,
    };

    private Status? Translate(Exception e) => e switch
    {
        RpcException rpc => rpc.Status,
        OperationCanceledException => new Status(
            StatusCode.DeadlineExceeded, $"the call was canceled or took more than {limit.TotalSeconds} s; check 'cairn health'"),
        CairnException => new Status(ToStatusCode(AdminException.From(e).Reason), e.Message),
        _ => CsiCommandLine.IsExpected(e) ? new Status(StatusCode.Internal, e.Message) : null,
    };
}

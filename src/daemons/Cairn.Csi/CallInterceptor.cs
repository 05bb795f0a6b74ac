using System.Collections.Concurrent;
using Cairn.Client;
using Cairn.Control;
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

    /// <summary>The method of each call in progress, by the subject that the call changes.</summary>
    private readonly ConcurrentDictionary<string, string> _methodBySubject = [];

    /// <summary>Returns the token that is canceled when the call has ended, for whatever reason.</summary>
    public static CancellationToken GetToken(ServerCallContext call) => (CancellationToken)call.UserState[TokenKey];

    /// <summary>
    /// Runs a call with a time limit, and turns its expected failures into gRPC errors. The volume, snapshot or path
    /// that the call changes (its subject) is locked against other calls until it has ended.
    /// </summary>
    public override async Task<TResponse> UnaryServerHandler<TRequest, TResponse>(
        TRequest request,
        ServerCallContext context,
        UnaryServerMethod<TRequest, TResponse> continuation
    )
    {
        // A gRPC method has the form "/package.Service/Method", so its name is extracted like a file name.
        string method = Path.GetFileName(context.Method);
        string subject = GetSubject(request);
        bool changesSomething = subject.Length > 0;
        if (changesSomething)
        {
            await LockSubjectAsync(subject, method, request, context.CancellationToken);
        }

        using TimeoutSource timeout = new(limit, time, context.CancellationToken);
        context.UserState[TokenKey] = timeout.Token; // The handler reads this through GetToken.
        try
        {
            // WaitAsync ends the call at the time limit, even if the canceled handler is still cleaning up.
            return await continuation(request, context).WaitAsync(timeout.Token);
        }
        catch (Exception e) when (GetStatusUnlessBug(e) is { } status)
        {
            logger.CallFailed($"{method} {subject}".TrimEnd(), status.StatusCode, status.Detail);
            throw new RpcException(status);
        }
        finally
        {
            // This has no effect for an empty subject, which is never locked.
            UnlockSubject(subject);
        }
    }

    /// <summary>
    /// Returns the name, ID or path of what the call changes, or an empty string if it changes nothing.
    /// </summary>
    private static string GetSubject(object request) =>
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

            // Unpublishing must not wait for a publish of the same volume, which needs the cluster.
            NodeUnpublishVolumeRequest r => r.TargetPath,
            _ => "",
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

            // This error means that another call has just expanded the volume further.
            ErrorCode.ConfirmationRequired => StatusCode.Aborted,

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

    /// <summary>Records this call as the only one that is changing the subject.</summary>
    /// <exception cref="RpcException">
    /// Another call is changing the subject, and this one cannot wait for it.
    /// </exception>
    private async Task LockSubjectAsync(string subject, string method, object request, CancellationToken token)
    {
        while (!_methodBySubject.TryAdd(subject, method))
        {
            // Pods that share a volume start at the same time, and would be slowed by the kubelet's backoff. Their
            // publish calls therefore wait for each other instead of failing.
            string runningMethod = _methodBySubject.GetValueOrDefault(subject, method);
            bool mayWait = request is NodePublishVolumeRequest && runningMethod == method;
            if (!mayWait)
            {
                throw Error(StatusCode.Aborted, $"another call for {subject} is in progress ({runningMethod})");
            }

            await Task.Delay(TurnInterval, time, token);
        }
    }

    private void UnlockSubject(string subject) => _methodBySubject.TryRemove(subject, out _);

    /// <summary>Returns the status to reply with, or null if the exception is a bug.</summary>
    private Status? GetStatusUnlessBug(Exception e)
    {
        if (e is RpcException rpc)
        {
            return rpc.Status;
        }

        if (e is OperationCanceledException)
        {
            string message = $"the call was canceled or took more than {limit.TotalSeconds} s; check 'cairn health'";
            return new Status(StatusCode.DeadlineExceeded, message);
        }

        if (e is CairnException)
        {
            ErrorCode reason = AdminException.From(e).Reason;
            return new Status(ToStatusCode(reason), e.Message);
        }

        return CsiCommandLine.IsExpected(e) ? new Status(StatusCode.Internal, e.Message) : null;
    }
}

using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Volumes.Freezing;
using Grpc.Core;

namespace Cairn.Cli.Volumes.Snapshots;

/// <summary>
/// Freezes this host's file systems for a snapshot. <c>cairn-nbd</c> does the freezing, and thaws them if this command is killed. If
/// <c>cairn-nbd</c> is killed, this command thaws them.
/// </summary>
internal static class HostFreeze
{
    /// <exception cref="CliException">They can't be frozen, or did not stay frozen long enough.</exception>
    public static Task WhileAsync(IReadOnlyCollection<VolumePath> volumes, Func<Task> snapshot, CancellationToken cancellationToken) =>
        HostDaemon.TalkAsync(
            async daemon =>
            {
                await RunAsync(daemon, volumes, snapshot, cancellationToken);
                return true;
            },
            startsIt: false,
            cancellationToken);

    private static async Task RunAsync(
        HostVolumes.HostVolumesClient daemon,
        IReadOnlyCollection<VolumePath> volumes,
        Func<Task> snapshot,
        CancellationToken cancellationToken)
    {
        using AsyncDuplexStreamingCall<FreezeRequest, FreezeReply> call = daemon.Freeze(cancellationToken: cancellationToken);
        FreezeRequest which = new() { Volumes = { volumes.Select(static v => v.ToString()) } };
        await call.RequestStream.WriteAsync(which, cancellationToken);
        await call.ResponseStream.MoveNext(cancellationToken);
        IReadOnlyList<string> mountPoints = call.ResponseStream.Current.MountPoints;
        bool held = false;
        try
        {
            await snapshot();
            await call.RequestStream.CompleteAsync();
            held = await call.ResponseStream.MoveNext(cancellationToken) && call.ResponseStream.Current.Held;
        }
        catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable or StatusCode.Internal or StatusCode.Unknown)
        {
            held = mountPoints.All(FileSystemPause.End); // cairn-nbd is gone, and may not have thawed them.
        }

        if (!held)
        {
            throw new CliException(
                ErrorCode.TimedOut,
                "the snapshot is made, but file systems went on before: it took longer than they may pause. "
                + "It is as good as one without --freeze");
        }
    }
}

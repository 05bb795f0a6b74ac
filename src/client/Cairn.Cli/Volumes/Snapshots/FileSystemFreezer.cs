using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Volumes.Freezing;
using Grpc.Core;

namespace Cairn.Cli.Volumes.Snapshots;

/// <summary>
/// Freezes this host's file systems for a snapshot. <c>cairn-nbd</c> does the freezing, and thaws them if this command is killed. If
/// <c>cairn-nbd</c> is killed, this command thaws them.
/// </summary>
internal static class FileSystemFreezer
{
    /// <exception cref="CliException">The file systems cannot be frozen, or were thawed before the snapshot was complete.</exception>
    public static Task RunWhileFrozenAsync(
        IReadOnlyCollection<VolumePath> volumes, Func<Task> snapshot, CancellationToken cancellationToken) =>
        NbdDaemonClient.WithClientAsync(
            async daemon =>
            {
                await FreezeAndSnapshotAsync(daemon, volumes, snapshot, cancellationToken);
                return true;
            },
            startIfNeeded: false,
            cancellationToken);

    private static async Task FreezeAndSnapshotAsync(
        HostVolumes.HostVolumesClient daemon,
        IReadOnlyCollection<VolumePath> volumes,
        Func<Task> snapshot,
        CancellationToken cancellationToken)
    {
        using AsyncDuplexStreamingCall<FreezeRequest, FreezeReply> call = daemon.Freeze(cancellationToken: cancellationToken);
        FreezeRequest request = new() { Volumes = { volumes.Select(static v => v.ToString()) } };
        await call.RequestStream.WriteAsync(request, cancellationToken);
        await call.ResponseStream.MoveNext(cancellationToken);
        IReadOnlyList<string> mountPoints = call.ResponseStream.Current.MountPoints;
        bool stayedFrozen = false;
        try
        {
            await snapshot();
            await call.RequestStream.CompleteAsync();
            stayedFrozen = await call.ResponseStream.MoveNext(cancellationToken) && call.ResponseStream.Current.StayedFrozen;
        }
        catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable or StatusCode.Internal or StatusCode.Unknown)
        {
            stayedFrozen = mountPoints.All(FsFreeze.Thaw); // cairn-nbd has exited and may not have thawed them.
        }

        if (!stayedFrozen)
        {
            throw new CliException(
                ErrorCode.TimedOut,
                "the snapshot was created, but the freeze timed out and the file systems were thawed early; "
                + "the snapshot is only crash-consistent, as if it had been taken without --freeze");
        }
    }
}

using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume attach`, `detach` and `attached`: manage the volumes that are attached to this host as block devices.</summary>
internal static class VolumeAttachCommands
{
    private const string FstabLine =
        "/dev/cairn/vms/db /srv/db ext4 _netdev,nofail,x-systemd.device-timeout=0,x-systemd.requires=cairn-attach@vms-db.service 0 2";

    private const string PathDescription = "Volume, as POOL/NAME, or snapshot, as POOL/NAME@SNAPSHOT. A snapshot is always read-only.";

    private static readonly TimeSpan NoticeDelay = TimeSpan.FromSeconds(5);

    public static Command CreateAttachCommand()
    {
        Argument<SnapshotPath> path = SnapshotPath.CreateArgument("volume", PathDescription);
        Option<bool> readOnly = new("--read-only") { Description = "Attach the volume read-only." };
        Option<bool> breakLock = new("--break-lock")
        {
            Description =
                "Take over the exclusive lock if another client has the volume open for writing. "
                + "That client is fenced and can no longer write.",
        };
        Option<bool> shared = new("--shared")
        {
            Description =
                "Allow concurrent writes from other hosts that also attach the volume as shared, as cluster file systems require. "
                + "Equivalent to POOL/NAME:shared.",
        };
        return new Command(
            "attach",
            $"Attach a volume to this host as a block device and print its path, /dev/cairn/POOL/NAME. Does nothing if it is already "
            + $"attached. To mount it at boot, add a line like this to /etc/fstab (escape names that contain '-' with 'systemd-escape'):\n "
            + $" {FstabLine}")
        {
            path, readOnly, breakLock, shared,
        }.WithAction(async (cli, cancellationToken) =>
        {
            VolumeAttachOptions options =
                new() { IsReadOnly = cli.Get(readOnly), IsShared = cli.Get(shared), BreakLock = cli.Get(breakLock) };
            Task<VolumeAttachment> response = new VolumeAttacher().AttachAsync(cli.Get(path).ToString(), options, cancellationToken);
            if (await Task.WhenAny(response, Task.Delay(NoticeDelay, cli.Time, cancellationToken)) != response)
            {
                await cli.Error.WriteLineAsync("cairn: cairn-nbd is waiting for the cluster; see its log for details");
            }

            VolumeAttachment attached = await response;
            cli.Show(AttachedVolumeView.From(attached), output => output.WriteLine(attached.Path));
        });
    }

    public static Command CreateDetachCommand()
    {
        Argument<SnapshotPath> path = SnapshotPath.CreateArgument("volume", PathDescription);
        Option<bool> force = new("--force")
        {
            Description =
                "Detach even if the device is in use or the cluster is unreachable. Processes that are using the device get I/O errors.",
        };
        return new Command("detach", "Detach a volume from this host. Unmount it first.") { path, force }.WithAction(
            (cli, cancellationToken) => new VolumeAttacher().DetachAsync(cli.Get(path).ToString(), cli.Get(force), cancellationToken));
    }

    public static Command CreateListAttachedCommand() =>
        new Command("attached", "List the volumes attached to this host.").WithAction(async (cli, cancellationToken) =>
        {
            IReadOnlyList<AttachedVolumeView> volumes =
                [.. (await new VolumeAttacher().ListAsync(cancellationToken)).Select(AttachedVolumeView.From)];
            cli.Show(volumes, output => AttachedVolumeView.WriteTable(output, volumes));
        });
}

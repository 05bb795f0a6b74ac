using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume attach`, `detach` and `attached`: volumes as disks of this host.</summary>
internal static class VolumeAttach
{
    private const string FstabLine =
        "/dev/cairn/vms/db /srv/db ext4 _netdev,nofail,x-systemd.device-timeout=0,x-systemd.requires=cairn-attach@vms-db.service 0 2";

    private const string Shared = ":shared";

    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(5);

    public static Command Attach()
    {
        Argument<VolumePath> path = VolumeArguments.Volume();
        Option<bool> readOnly = new("--read-only") { Description = "Nobody may write it here." };
        Option<bool> take = new("--take")
        {
            Description = "Also if it is written elsewhere. That is safe at any time: from then on nothing more is written there.",
        };
        Option<bool> shared = new("--shared")
        {
            Description = "Other hosts may write it at the same time, if they share it too, as file systems of a cluster do. "
                + "POOL/NAME:shared means the same.",
        };
        return new Command(
            "attach",
            "Makes a volume a disk of this host, and prints its path, /dev/cairn/POOL/NAME. What is attached already stays as it is. "
            + "To have it mounted at each start, add a line to /etc/fstab, with what 'systemd-escape' makes of names that have a '-':\n"
            + $"  {FstabLine}")
        {
            path, readOnly, take, shared,
        }.Runs(async (cli, cancellationToken) =>
        {
            string volume = cli.Get(path).ToString();
            string name = cli.Get(shared) && !volume.EndsWith(Shared, StringComparison.Ordinal) ? volume + Shared : volume;
            AttachRequest request = new() { Volume = name, ReadOnly = cli.Get(readOnly), Take = cli.Get(take) };
            Task<AttachedVolume> answer = HostDaemon.AskAsync(
                daemon => daemon.AttachAsync(request, cancellationToken: cancellationToken), startsIt: true, cancellationToken);
            if (await Task.WhenAny(answer, Task.Delay(s_patience, cli.Time, cancellationToken)) != answer)
            {
                await cli.Error.WriteLineAsync("cairn: cairn-nbd waits for the cluster; its log says for what");
            }

            AttachedVolume attached = await answer;
            cli.Show(AttachedView.Of(attached), output => output.WriteLine(attached.Path));
        });
    }

    public static Command Detach()
    {
        Argument<VolumePath> path = VolumeArguments.Volume();
        Option<bool> force = new("--force")
        {
            Description = "Also if it is in use, or the cluster does not answer. Who uses the disk gets errors from then on.",
        };
        return new Command("detach", "Ends a disk that 'attach' made. Unmount it first.") { path, force }.Runs((cli, cancellationToken) =>
        {
            DetachRequest request = new() { Volume = cli.Get(path).ToString(), Force = cli.Get(force) };
            return HostDaemon.AskAsync(
                daemon => daemon.DetachAsync(request, cancellationToken: cancellationToken), startsIt: false, cancellationToken);
        });
    }

    public static Command Attached() =>
        new Command("attached", "Lists the volumes that are disks of this host.").Runs(async (cli, cancellationToken) =>
        {
            ListAttachedReply reply = await HostDaemon.AskAsync(
                daemon => daemon.ListAttachedAsync(new ListAttachedRequest(), cancellationToken: cancellationToken),
                startsIt: false,
                cancellationToken);
            IReadOnlyList<AttachedView> volumes = [.. reply.Volumes.Select(AttachedView.Of)];
            cli.Show(volumes, output => AttachedView.WriteTable(output, volumes));
        });
}

using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Maps;

namespace Cairn.Cli.Osds;

/// <summary>
/// `cairn osd replace` and `cairn osd retire`: perform every step of taking a disk out of service, each as soon as it is safe.
/// </summary>
internal static class OsdRetireCommands
{
    public static Command CreateReplaceCommand()
    {
        Argument<OsdId> osd = ArgumentFactory.CreateOsdArgument();
        Option<bool> now = new("--now")
        {
            Description = "Do not drain the OSD first. Its PGs are degraded until the new disk is backfilled.",
        };
        Option<TimeSpan> timeout = CreateTimeoutOption();
        Command replace = new(
            "replace",
            "Prepare an OSD for disk replacement: drain it, then stop and destroy it when it is safe to do so. The OSD ID is kept.")
        {
            osd, now, timeout,
        };
        return replace.WithAction(async (cli, cancellationToken) =>
        {
            int id = cli.Get(osd).Value;
            await new OsdDecommissioner(cli, cli.Get(timeout), cancellationToken).ReplaceAsync(cli.Get(osd), cli.Get(now));
            ShowResult(
                cli, [id], $"the disk of osd.{id} can now be removed; after installing the new one, "
                    + $"run 'cairn-bootstrap-osd --id {id} ...' on its host");
        });
    }

    public static Command CreateRetireCommand()
    {
        Argument<string[]> osds = OsdSelector.CreateArgument();
        Option<TimeSpan> timeout = CreateTimeoutOption();
        Command retire = new(
            "retire", "Drain OSDs, then stop and remove them when it is safe to do so. Data is rebalanced only once.")
            { osds, timeout };
        return retire.WithAction(async (cli, cancellationToken) =>
        {
            IReadOnlyList<int> ids = await OsdSelector.ResolveAsync(cli, cli.Get(osds), cancellationToken);
            await new OsdDecommissioner(cli, cli.Get(timeout), cancellationToken).RemoveAsync(ids, bucket: null);
            ShowResult(
                cli, ids, $"removed {string.Join(", ", ids.Select(static id => $"osd.{id}"))}; to wipe the disks, "
                    + "run 'cairn-zap-disk DISK' on their hosts");
        });
    }

    internal static Option<TimeSpan> CreateTimeoutOption() =>
        ArgumentFactory.CreateDurationOption(
            "--timeout", "Maximum time to wait. After a timeout or Ctrl-C, run the same command again to resume.");

    internal static void ShowResult(Invocation cli, IReadOnlyList<int> osds, string message) =>
        cli.Show(new RetireResultView(osds), output => output.WriteLine(message));
}

internal sealed record RetireResultView(IReadOnlyList<int> Osds);

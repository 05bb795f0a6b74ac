using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Maps;

namespace Cairn.Cli.Osds;

/// <summary>`cairn osd replace` and `cairn osd retire`: all steps of taking a disk away, each when it is safe.</summary>
internal static class OsdRetireCommands
{
    public static Command Replace()
    {
        Argument<OsdId> osd = Arguments.Osd();
        Option<bool> now = new("--now")
        {
            Description = "Do not copy its data first. PGs then have one copy less until the new disk is filled.",
        };
        Option<TimeSpan> timeout = Timeout();
        Command replace = new("replace", "Empties an OSD, stops it and gives its disk up, when that is safe. Its number is kept.")
        {
            osd, now, timeout,
        };
        return replace.Runs(async (cli, cancellationToken) =>
        {
            int id = cli.Get(osd).Value;
            await new Retirement(cli, cli.Get(timeout), cancellationToken).ReplaceAsync(cli.Get(osd), cli.Get(now));
            Show(cli, [id], $"the disk of osd.{id} may be pulled. For the new one, on its host: cairn-bootstrap-osd --id {id} ...");
        });
    }

    public static Command Retire()
    {
        Argument<string[]> osds = OsdChoice.Argument();
        Option<TimeSpan> timeout = Timeout();
        Command retire = new("retire", "Empties OSDs, stops and removes them, when that is safe. Their data moves once.") { osds, timeout };
        return retire.Runs(async (cli, cancellationToken) =>
        {
            IReadOnlyList<int> ids = await OsdChoice.ResolveAsync(cli, cli.Get(osds), cancellationToken);
            await new Retirement(cli, cli.Get(timeout), cancellationToken).RemoveAsync(ids, bucket: null);
            Show(cli, ids, $"removed {string.Join(", ", ids.Select(static id => $"osd.{id}"))}. On their hosts: cairn-zap-disk DISK");
        });
    }

    internal static Option<TimeSpan> Timeout() =>
        Arguments.Duration("--timeout", "Give up waiting after this time. The same command goes on later, as it does after Ctrl-C.");

    internal static void Show(Invocation cli, IReadOnlyList<int> osds, string sentence) =>
        cli.Show(new RetiredView(osds), output => output.WriteLine(sentence));
}

internal sealed record RetiredView(IReadOnlyList<int> Osds);

using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Command = System.CommandLine.Command;

namespace Cairn.Cli.Crashes;

/// <summary>`cairn crash`: lists daemons' crashes, shows their reports, and archives them.</summary>
internal static class CrashCommands
{
    public static Command Create() => new("crash", "Daemons that crashed.") { List(), Info(), Archive() };

    private static Command List() => new Command("ls", "Lists the crashes that are known, oldest first.").Runs(async (cli, ct) =>
    {
        IReadOnlyList<CrashView> crashes = await ReadAsync(cli, ct);
        cli.Show(crashes, output =>
        {
            TextTable table = new TextTable("ID", "TIMES", "SEEN TO", "REASON").Right(1);
            foreach (CrashView crash in crashes)
            {
                table.Add(crash.Id, $"{crash.Times}", crash.Archived ? "yes" : "no", crash.Reason);
            }

            table.Write(output);
        });
    });

    private static Command Info()
    {
        Argument<string> id = new("id") { Description = "As 'cairn crash ls' lists it: osd.3-20261222-111238." };
        return new Command("info", "Shows all that is known of a crash.") { id }.Runs(async (cli, ct) =>
        {
            CrashView crash = (await ReadAsync(cli, ct)).FirstOrDefault(c => c.Id == cli.Get(id))
                ?? throw new CliException(ErrorCode.NotFound, $"there is no crash '{cli.Get(id)}': 'cairn crash ls' lists them");
            cli.Show(crash, crash.Write);
        });
    }

    private static Command Archive()
    {
        Argument<string[]> ids = new("id") { Description = "As 'cairn crash ls' lists them.", Arity = ArgumentArity.ZeroOrMore };
        Option<bool> all = new("--all") { Description = "All that are known." };
        return new Command("archive", "Says that somebody has seen to crashes: health does not tell of them any more.")
        {
            ids, all,
        }.Runs((cli, ct) => cli.Get(all) == cli.Get(ids).Length > 0
            ? throw new CliException(ErrorCode.Usage, "say either which crashes, or --all")
            : cli.ApplyAsync(new Maps.Commands.Command { CrashArchive = new CrashArchive { Ids = { cli.Get(ids) } } }, ct));
    }

    private static async Task<IReadOnlyList<CrashView>> ReadAsync(Invocation cli, CancellationToken cancellationToken) =>
    [
        .. (await cli.Monitors.ListAsync((m, options) => m.ReadCrashes(new ReadCrashesRequest(), options), cancellationToken))
            .Select(CrashView.Of),
    ];
}

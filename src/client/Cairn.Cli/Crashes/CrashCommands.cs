using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Command = System.CommandLine.Command;

namespace Cairn.Cli.Crashes;

/// <summary>`cairn crash`: lists daemons' crashes, shows their reports, and archives them.</summary>
internal static class CrashCommands
{
    public static Command Create() =>
        new("crash", "Manage daemon crash reports.") { CreateListCommand(), CreateInfoCommand(), CreateArchiveCommand() };

    private static Command CreateListCommand() => new Command("ls", "List crash reports, oldest first.").WithAction(async (cli, ct) =>
    {
        IReadOnlyList<CrashView> crashes = await FetchCrashesAsync(cli, ct);
        cli.Show(crashes, output =>
        {
            TextTable table = new TextTable("ID", "COUNT", "ARCHIVED", "REASON").AlignRight(1);
            foreach (CrashView crash in crashes)
            {
                table.AddRow(crash.Id, $"{crash.Times}", crash.Archived ? "yes" : "no", crash.Reason);
            }

            table.Write(output);
        });
    });

    private static Command CreateInfoCommand()
    {
        Argument<string> id = new("id") { Description = "Crash ID from 'cairn crash ls', for example osd.3-20261222-111238." };
        return new Command("info", "Show the details of a crash report.") { id }.WithAction(async (cli, ct) =>
        {
            CrashView crash = (await FetchCrashesAsync(cli, ct)).FirstOrDefault(c => c.Id == cli.Get(id))
                ?? throw new CliException(
                    ErrorCode.NotFound, $"crash report '{cli.Get(id)}' does not exist; run 'cairn crash ls' to list the reports");
            cli.Show(crash, crash.Write);
        });
    }

    private static Command CreateArchiveCommand()
    {
        Argument<string[]> ids = new("id") { Description = "Crash IDs from 'cairn crash ls'.", Arity = ArgumentArity.ZeroOrMore };
        Option<bool> all = new("--all") { Description = "Archive all crash reports." };
        return new Command("archive", "Archive crash reports, so that they no longer raise a health warning.")
        {
            ids, all,
        }.WithAction((cli, ct) => cli.Get(all) == cli.Get(ids).Length > 0
            ? throw new CliException(ErrorCode.Usage, "specify either crash IDs or --all")
            : cli.ExecuteCommandAsync(new Maps.Commands.Command { CrashArchive = new CrashArchive { Ids = { cli.Get(ids) } } }, ct));
    }

    private static async Task<IReadOnlyList<CrashView>> FetchCrashesAsync(Invocation cli, CancellationToken cancellationToken) =>
    [
        .. (await cli.Monitors.ReadStreamAsync((m, options) => m.ReadCrashes(new ReadCrashesRequest(), options), cancellationToken))
            .Select(CrashView.From),
    ];
}

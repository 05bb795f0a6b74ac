using System.CommandLine;
using System.CommandLine.Invocation;

namespace Cairn.Cli.Shell;

/// <summary>The whole `cairn` command line: parses, runs the command, turns what goes wrong into one sentence and an exit code.</summary>
internal static class CommandLine
{
    public static async Task<int> RunAsync(string[] args, TextWriter output, TextWriter error)
    {
        string? advice = CephWords.Advise(args);
        args = advice is null ? CephWords.Translate(args) ?? args : args;
        ParseResult parsed = Root().Parse(args, new ParserConfiguration { ResponseFileTokenReplacer = null });
        // The token is read directly, because reading the option's value throws if it is invalid.
        bool isJson = parsed.GetResult(GlobalOptions.Format)?.Tokens is [{ Value: "json" or "json-pretty" }];
        if (advice is not null)
        {
            return ErrorReport.Write(ErrorCode.Usage, advice, error, isJson);
        }

        if (parsed.Action is ParseErrorAction && Suggestions.OfUnknown(parsed, args) is var (message, group))
        {
            // All other errors follow from this one, because the rest was parsed as another command.
            ErrorReport.Write(ErrorCode.Usage, message, error, isJson);
            await (isJson ? TextWriter.Null : error).WriteLineAsync($"Try '{group} --help'.");
            return ExitCode.Usage;
        }

        if (parsed.Action is ParseErrorAction)
        {
            foreach (string wrong in parsed.Errors.Select(e => e.Message).Distinct())
            {
                ErrorReport.Write(ErrorCode.Usage, wrong, error, isJson);
            }

            await (isJson ? TextWriter.Null : error).WriteLineAsync($"Try '{PathOf(parsed)} --help'.");
            return ExitCode.Usage;
        }

        try
        {
            return await parsed.InvokeAsync(new InvocationConfiguration
            {
                Output = output,
                Error = error,
                EnableDefaultExceptionHandler = false,
                ProcessTerminationTimeout = TimeSpan.FromSeconds(5),
            });
        }
        catch (IOException e) when (StandardOutput.HasNoReader(e))
        {
            return ExitCode.Unread; // This happens with help text, which is written outside our commands.
        }
    }

    public static RootCommand Root()
    {
        RootCommand root = new("Cairn, a distributed object store.")
        {
            Status.StatusCommand.Create(),
            Status.HealthCommand.Create(),
            Status.MonCommand.Create(),
            Status.VersionsCommand.Create(),
            Status.DfCommand.Create(),
            Watch.WatchCommand.Create(),
            Log.LogCommand.Create(),
            Crashes.CrashCommands.Create(),
            Top.TopCommand.Create(),
            Support.SupportBundleCommand.Create(),
            Osds.OsdCommands.Create(),
            Hosts.HostCommands.Create(),
            Pools.PoolCommands.Create(),
            Volumes.VolumeCommands.Create(),
            Pgs.PgCommands.Create(),
            Objects.PutCommand.Create(),
            Objects.GetCommand.Create(),
            Objects.ListCommand.Create(),
            Objects.StatCommand.Create(),
            Objects.RemoveCommand.Create(),
            Scrub.ScrubCommand.Create(),
            Waiting.WaitCommand.Create(),
            Crush.CrushOfflineCommands.Create(),
            Balancing.BalancerCommands.Create(),
            Bench.BenchCommands.Create(),
            Config.ConfigCommands.Create(),
            Auth.AuthCommands.Create(),
            Dev.DevCommands.Create(),
            CompleteCommand.Create(Root),
        };
        foreach (Option option in GlobalOptions.All)
        {
            root.Add(option);
        }

        return root;
    }

    private static string PathOf(ParseResult parsed)
    {
        List<string> names = [];
        for (System.CommandLine.Parsing.SymbolResult? at = parsed.CommandResult;
            at is System.CommandLine.Parsing.CommandResult command;
            at = at.Parent)
        {
            names.Insert(0, command.Command is RootCommand ? "cairn" : command.Command.Name);
        }

        return string.Join(' ', names);
    }
}

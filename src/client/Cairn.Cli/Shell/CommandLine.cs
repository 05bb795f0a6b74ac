using System.CommandLine.Invocation;
using Cairn.Cli.Commands;
using Cairn.Cli.Volumes;

namespace Cairn.Cli.Shell;

/// <summary>The `cairn` command line: parses the arguments, runs the command, and turns failures into a message and an exit code.</summary>
internal static class CommandLine
{
    public static async Task<int> RunAsync(string[] args, TextWriter output, TextWriter error)
    {
        string? hint = CephAliases.FindHint(args);
        args = hint is null ? CephAliases.Translate(args) ?? args : args;
        RootCommand root = CreateRootCommand();
        ParserConfiguration configuration = new() { ResponseFileTokenReplacer = null };
        args = DeprecatedNames.Translate(root, args, configuration);
        ParseResult parsed = root.Parse(args, configuration);
        // The token is read directly, because reading the option's value throws if it is invalid.
        bool isJson = parsed.GetResult(GlobalOptions.Format)?.Tokens is [{ Value: "json" or "json-pretty" }];
        if (hint is not null)
        {
            return ErrorPrinter.Write(ErrorCode.Usage, hint, error, isJson);
        }

        if (parsed.Action is ParseErrorAction && CommandSuggester.DescribeUnknownCommand(parsed, args) is var (message, group))
        {
            // Any other errors are consequences of this one, because the remaining arguments were parsed for the wrong command.
            ErrorPrinter.Write(ErrorCode.Usage, message, error, isJson);
            await (isJson ? TextWriter.Null : error).WriteLineAsync($"Try '{group} --help'.");
            return ExitCode.Usage;
        }

        if (parsed.Action is ParseErrorAction)
        {
            foreach (string parseError in parsed.Errors.Select(e => e.Message).Distinct())
            {
                ErrorPrinter.Write(ErrorCode.Usage, parseError, error, isJson);
            }

            await (isJson ? TextWriter.Null : error).WriteLineAsync($"Try '{GetCommandPath(parsed)} --help'.");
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
        catch (IOException e) when (StandardOutput.IsBrokenPipe(e))
        {
            return ExitCode.BrokenPipe; // This happens with help text, which is written outside our commands.
        }
    }

    public static RootCommand CreateRootCommand()
    {
        RootCommand root = new("Command-line interface for a Cairn distributed storage cluster.")
        {
            StatusCommands.Status, StatusCommands.Health, MonitorCommands.Create(), StatusCommands.Versions, StatusCommands.Df,
            LogCommands.Watch, LogCommands.Log, LogCommands.Crash, StatusCommands.Top, StatusCommands.SupportBundle,
            OsdCommands.Create(), HostCommands.Create(), OperationCommands.Create(), PoolCommands.Create(), VolumeCommands.Create(),
            PgCommands.Create(), ObjectCommands.Put, ObjectCommands.Get, ObjectCommands.List, ObjectCommands.Stat, ObjectCommands.Remove(),
            PgCommands.Scrub, StatusCommands.Wait, CrushFileCommands.Create(), BalancerCommands.Create(), BenchCommands.Create(),
            ConfigCommands.Create(), AuthCommands.Create(), DevCommands.Create(),
            CompleteCommand.Create(CreateRootCommand),
        };
        foreach (Option option in GlobalOptions.All)
        {
            root.Add(option);
        }

        return root;
    }

    private static string GetCommandPath(ParseResult parsed)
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

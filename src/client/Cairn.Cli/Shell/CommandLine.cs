using System.CommandLine.Invocation;
using System.CommandLine.Parsing;
using Cairn.Admin;
using Cairn.Cli.Commands;
using Cairn.Cli.Volumes;

namespace Cairn.Cli.Shell;

/// <summary>
/// The `cairn` command line: parses the arguments, runs the command, and turns failures into a message and an exit
/// code.
/// </summary>
internal static class CommandLine
{
    /// <param name="admin">
    /// The connection to use, which the caller disposes. If null, the command opens its own.
    /// </param>
    public static async Task<int> RunAsync(string[] args, TextWriter output, TextWriter error, CairnAdmin? admin = null)
    {
        string? hint = CephAliases.FindHint(args);
        args = hint is null ? CephAliases.Translate(args) ?? args : args;
        RootCommand root = CreateRootCommand();
        ParserConfiguration configuration = new() { ResponseFileTokenReplacer = null };
        ParseResult parsed = root.Parse(args, configuration);
        // The token is read directly, because reading the option's value throws if it is invalid.
        bool isJson = parsed.GetResult(GlobalOptions.Format)?.Tokens is [{ Value: "json" or "json-pretty" }];
        if (hint is not null)
        {
            return ErrorPrinter.Write(ErrorCode.Usage, hint, error, isJson);
        }

        if (
            parsed.Action is ParseErrorAction
            && CommandSuggester.DescribeUnknownCommand(parsed, args) is var (message, group)
        )
        {
            // Any other errors are consequences of this one, because the remaining arguments were parsed for the wrong
            // command.
            ErrorPrinter.Write(ErrorCode.Usage, message, error, isJson);
            await (isJson ? TextWriter.Null : error).WriteLineAsync($"Try '{group} --help'.");
            return ExitCode.Usage;
        }

        string[] errors =
            parsed.Action is ParseErrorAction ? [.. parsed.Errors.Select(e => e.Message)] : FindUnknownOptions(parsed);
        if (errors.Length > 0)
        {
            foreach (string parseError in errors.Distinct())
            {
                ErrorPrinter.Write(ErrorCode.Usage, parseError, error, isJson);
            }

            await (isJson ? TextWriter.Null : error).WriteLineAsync($"Try '{GetCommandPath(parsed)} --help'.");
            return ExitCode.Usage;
        }

        try
        {
            return await parsed.InvokeAsync(
                new Invocation.Configuration(admin)
                {
                    Output = output,
                    Error = error,
                    EnableDefaultExceptionHandler = false,
                    ProcessTerminationTimeout = TimeSpan.FromSeconds(5),
                }
            );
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
            StatusCommands.Status,
            StatusCommands.Health,
            MonitorCommands.Create(),
            StatusCommands.Versions,
            StatusCommands.Df,
            LogCommands.Watch,
            LogCommands.Log,
            LogCommands.Crash,
            StatusCommands.Top,
            StatusCommands.SupportBundle,
            OsdCommands.Create(),
            HostCommands.Create(),
            OperationCommands.Create(),
            PoolCommands.Create(),
            VolumeCommands.Create(),
            PgCommands.Create(),
            ObjectCommands.Put,
            ObjectCommands.Get,
            ObjectCommands.List,
            ObjectCommands.Stat,
            ObjectCommands.Remove(),
            LeaseCommands.Notify,
            LeaseCommands.Lock,
            PgCommands.Scrub,
            StatusCommands.Wait,
            CrushFileCommands.Create(),
            BalancerCommands.Create(),
            BenchCommands.Create(),
            ConfigCommands.Create(),
            AuthCommands.Create(),
            EncryptionCommands.Create(),
            EncryptionCommands.CreateSecret(),
            VmCommands.Create(),
            BackupCommands.Create(),
            S3Commands.Create(),
            WebCommands.Create(),
            DevCommands.Create(),
            CompleteCommand.Create(CreateRootCommand),
        };
        foreach (Option option in GlobalOptions.All)
        {
            root.Add(option);
        }

        return root;
    }

    /// <summary>
    /// The parser takes an option that it does not know for the next argument, such as the name of a file to replace.
    /// </summary>
    private static string[] FindUnknownOptions(ParseResult parsed) =>
        [
            .. from token in parsed.Tokens.TakeWhile(static t => t.Type != TokenType.DoubleDash)
            where
                token.Value is ['-', _, ..]
                && char.IsAsciiLetter(token.Value.TrimStart('-').FirstOrDefault())
                && parsed
                    .CommandResult.Children.OfType<ArgumentResult>()
                    .Any(argument => argument.Tokens.Contains(token))
            select $"unknown option '{token.Value}'; if it is an argument, put -- in front of it",
        ];

    private static string GetCommandPath(ParseResult parsed)
    {
        List<string> names = [];
        for (SymbolResult? at = parsed.CommandResult; at is CommandResult command; at = at.Parent)
        {
            names.Insert(0, command.Command is RootCommand ? "cairn" : command.Command.Name);
        }

        return string.Join(' ', names);
    }
}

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
    /// <summary>The time that a command has to finish after the process is interrupted or terminated.</summary>
    private static readonly TimeSpan TerminationTimeout = TimeSpan.FromSeconds(5);

    /// <summary>
    /// The tree of all commands. A process has only one, because the options that commands share keep a reference to
    /// every command that they have been added to.
    /// </summary>
    public static RootCommand Root { get; } = CreateRootCommand();

    /// <summary>Runs a command line, and returns its exit status.</summary>
    /// <param name="admin">
    /// The connection to use, which the caller disposes. If null, the command opens its own.
    /// </param>
    public static async Task<int> RunAsync(string[] args, TextWriter output, TextWriter error, CairnAdmin? admin = null)
    {
        // Users may type commands of Ceph, a similar system. Some of those get only a hint that names the Cairn
        // command, and the others are translated.
        string? cephHint = CephAliases.FindHint(args);
        if (cephHint is null)
        {
            args = CephAliases.Translate(args) ?? args;
        }

        ParserConfiguration withoutResponseFiles = new() { ResponseFileTokenReplacer = null };
        ParseResult parsed = Root.Parse(args, withoutResponseFiles);
        bool isJson = IsJsonRequested(parsed);

        // The hint is printed only after parsing, because it must be in the requested output format.
        if (cephHint is not null)
        {
            return ErrorPrinter.Write(ErrorCode.Usage, cephHint, error, isJson);
        }

        UsageError? usageError = FindUsageError(parsed, args);
        if (usageError is not null)
        {
            await WriteUsageErrorAsync(usageError, error, isJson);
            return ExitCode.Usage;
        }

        return await InvokeAsync(parsed, admin, output, error);
    }

    /// <summary>Runs a valid command line, and returns its exit status.</summary>
    private static async Task<int> InvokeAsync(
        ParseResult parsed,
        CairnAdmin? admin,
        TextWriter output,
        TextWriter error
    )
    {
        try
        {
            Invocation.Configuration configuration = CreateConfiguration(admin, output, error);
            return await parsed.InvokeAsync(configuration);
        }
        catch (IOException e) when (StandardOutput.IsBrokenPipe(e))
        {
            // Commands handle a broken pipe themselves, but help text is written outside of any command.
            return ExitCode.BrokenPipe;
        }
    }

    private static Invocation.Configuration CreateConfiguration(
        CairnAdmin? admin,
        TextWriter output,
        TextWriter error
    ) =>
        new(admin)
        {
            Output = output,
            Error = error,
            EnableDefaultExceptionHandler = false,
            ProcessTerminationTimeout = TerminationTimeout,
        };

    private static RootCommand CreateRootCommand()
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
            ProvisioningCommands.CreateDiskGroup(),
            ServiceCommands.Create(),
            OperationCommands.Create(),
            PoolCommands.Create(),
            VolumeCommands.Create(),
            PgCommands.Create(),
            LossCommands.Create(),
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
            CompleteCommand.Create(),
        };
        foreach (Option option in GlobalOptions.All)
        {
            root.Add(option);
        }

        return root;
    }

    /// <summary>
    /// Reads the token of --format directly, because reading the option's value throws if it is invalid.
    /// </summary>
    private static bool IsJsonRequested(ParseResult parsed)
    {
        IReadOnlyList<Token>? tokens = parsed.GetResult(GlobalOptions.Format)?.Tokens;
        return tokens is [var token] && token.Value is "json" or "json-pretty";
    }

    /// <summary>Returns what is wrong with a command line, or null if it can be run.</summary>
    private static UsageError? FindUsageError(ParseResult parsed, string[] args)
    {
        string[] messages;
        if (parsed.Action is ParseErrorAction)
        {
            // After an unknown command, the remaining arguments were parsed for the wrong command. Any other errors are
            // consequences of that, so they are not reported.
            UsageError? unknownCommand = CommandSuggester.DescribeUnknownCommand(parsed, args);
            if (unknownCommand is not null)
            {
                return unknownCommand;
            }

            messages = [.. parsed.Errors.Select(static parseError => parseError.Message)];
        }
        else
        {
            messages = FindUnknownOptions(parsed);
        }

        return messages.Length == 0 ? null : new UsageError(messages, GetCommandPath(parsed));
    }

    private static async Task WriteUsageErrorAsync(UsageError usageError, TextWriter error, bool isJson)
    {
        foreach (string message in usageError.Messages.Distinct())
        {
            ErrorPrinter.Write(ErrorCode.Usage, message, error, isJson);
        }

        if (!isJson)
        {
            await error.WriteLineAsync($"Try '{usageError.CommandPath} --help'.");
        }
    }

    /// <summary>
    /// Returns an error message for each unknown option. The parser does not report such an option. It treats the
    /// option as the next argument, which could be the name of a file to replace.
    /// </summary>
    private static string[] FindUnknownOptions(ParseResult parsed)
    {
        List<string> messages = [];
        foreach (Token token in parsed.Tokens.TakeWhile(static token => token.Type != TokenType.DoubleDash))
        {
            if (LooksLikeOption(token.Value) && IsParsedAsArgument(parsed, token))
            {
                messages.Add($"unknown option '{token.Value}'; if it is an argument, put -- in front of it");
            }
        }

        return [.. messages];
    }

    /// <summary>Whether a word starts with dashes and a letter. A lone dash and a negative number do not.</summary>
    private static bool LooksLikeOption(string word)
    {
        char firstAfterDashes = word.TrimStart('-').FirstOrDefault();
        return word.StartsWith('-') && char.IsAsciiLetter(firstAfterDashes);
    }

    private static bool IsParsedAsArgument(ParseResult parsed, Token token)
    {
        IEnumerable<ArgumentResult> arguments = parsed.CommandResult.Children.OfType<ArgumentResult>();
        return arguments.Any(argument => argument.Tokens.Contains(token));
    }

    /// <summary>Returns the full name of the parsed command, such as "cairn osd tree".</summary>
    private static string GetCommandPath(ParseResult parsed)
    {
        List<string> names = [];
        for (SymbolResult? result = parsed.CommandResult; result is CommandResult command; result = result.Parent)
        {
            names.Insert(0, command.Command is RootCommand ? "cairn" : command.Command.Name);
        }

        return string.Join(' ', names);
    }
}

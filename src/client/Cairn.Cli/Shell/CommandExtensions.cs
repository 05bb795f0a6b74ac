using System.CommandLine;

namespace Cairn.Cli.Shell;

internal static class CommandExtensions
{
    /// <summary>Sets the command's action. An exception fails the command with a one-line message on standard error.</summary>
    public static Command WithAction(this Command command, Func<Invocation, CancellationToken, Task> body) =>
        command.WithAction(async (cli, cancellationToken) =>
        {
            await body(cli, cancellationToken);
            return ExitCode.Success;
        });

    /// <inheritdoc cref="WithAction(Command, Func{Invocation, CancellationToken, Task})"/>
    public static Command WithAction(this Command command, Func<Invocation, CancellationToken, Task<int>> body)
    {
        command.SetAction(async (parsed, cancellationToken) =>
        {
            await using Invocation cli = new(parsed);
            try
            {
                return await body(cli, cancellationToken);
            }
            catch (Exception e)
            {
                return ErrorPrinter.Write(e, cli.Error, cli.IsJson, cancellationToken);
            }
        });
        return command;
    }
}

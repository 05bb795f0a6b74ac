using System.CommandLine;
using System.CommandLine.Parsing;
using System.Net;
using System.Net.Sockets;
using Cairn.Messaging;
using Microsoft.Extensions.Logging;

namespace Cairn.Daemons;

/// <summary>The command line that the services share: the S3 gateway, the backup service and the web console.</summary>
public static class ServiceCommand
{
    public static Option<string> CreateConfOption() =>
        new("--conf")
        {
            Description = "Configuration file.",
            DefaultValueFactory = static _ => "/etc/cairn/cairn.conf",
        };

    public static Option<string> CreateTlsOption(string client) =>
        new("--tls-dir") { Description = $"Directory with ca.crt and the key of {client}, if not the configured one." };

    public static Option<IPEndPoint[]> CreateAddressOption(string name, string description) =>
        CreateListOption(name, "ADDRESS:PORT", description, ParseEndPoint);

    /// <summary>Creates an option that can be repeated.</summary>
    /// <param name="name">The name of the option.</param>
    /// <param name="form">The syntax of a value, for the help text and for error messages.</param>
    /// <param name="description">The help text.</param>
    /// <param name="parse">Parses one value, or throws a <see cref="FormatException"/>.</param>
    public static Option<T[]> CreateListOption<T>(
        string name,
        string form,
        string description,
        Func<string, T> parse
    ) =>
        new(name)
        {
            Description = $"{description} Can be repeated.",
            HelpName = form,
            CustomParser = result => ParseList(result, parse, $"Invalid {name}: expected {form}."),
        };

    /// <summary>
    /// Makes the command run a service until it is stopped. A failure that is not a bug ends the process with a
    /// one-line error message and exit code 1.
    /// </summary>
    public static RootCommand RunsService(
        this RootCommand root,
        string name,
        string logCategory,
        Func<ParseResult, ILogger, TimeProvider, CancellationToken, Task> run
    )
    {
        root.HelpName = name;
        root.SetAction((parsed, stopping) => RunServiceAsync(name, logCategory, run, parsed, stopping));
        return root;
    }

    /// <summary>Runs a service with logging until it ends, and returns the exit code of the process.</summary>
    private static async Task<int> RunServiceAsync(
        string name,
        string logCategory,
        Func<ParseResult, ILogger, TimeProvider, CancellationToken, Task> run,
        ParseResult parsed,
        CancellationToken stopping
    )
    {
        using ILoggerFactory logging = LoggerFactory.Create(static builder =>
            DaemonHost.AddLogging(builder, TimeProvider.System)
        );
        try
        {
            await run(parsed, logging.CreateLogger(logCategory), TimeProvider.System, stopping);
            return 0;
        }
        catch (Exception) when (stopping.IsCancellationRequested)
        {
            // The service was asked to stop, so an exception from its interrupted work is not a failure.
            return 0;
        }
        catch (Exception e) when (IsExpected(e))
        {
            string message = ErrorCodeMapper.FromException(e).Format($"{name}: {e.Message}");
            await parsed.InvocationConfiguration.Error.WriteLineAsync(message);
            return 1;
        }
    }

    /// <summary>
    /// Whether an exception is a failure of the cluster, the host or the configuration, rather than a bug.
    /// </summary>
    private static bool IsExpected(Exception e) =>
        e is IHasErrorCode or IOException or UnauthorizedAccessException or SocketException or FormatException;

    private static T[] ParseList<T>(ArgumentResult result, Func<string, T> parse, string errorMessage)
    {
        try
        {
            return [.. result.Tokens.Select(token => parse(token.Value))];
        }
        catch (FormatException)
        {
            result.AddError(errorMessage);
            return [];
        }
    }

    private static IPEndPoint ParseEndPoint(string text)
    {
        // IPEndPoint.Parse also accepts an address without a port.
        IPEndPoint endPoint = IPEndPoint.Parse(text);
        bool hasPort = text.EndsWith($":{endPoint.Port}", StringComparison.Ordinal);
        if (!hasPort)
        {
            throw new FormatException();
        }

        return endPoint;
    }
}

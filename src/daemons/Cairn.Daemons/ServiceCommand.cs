using System.CommandLine;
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
        CreateListOption(name, "ADDRESS:PORT", description, static text =>
            IPEndPoint.Parse(text) is var address && text.EndsWith($":{address.Port}", StringComparison.Ordinal)
                ? address
                : throw new FormatException()
        );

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
            CustomParser = result =>
            {
                try
                {
                    return [.. result.Tokens.Select(token => parse(token.Value))];
                }
                catch (FormatException)
                {
                    result.AddError($"Invalid {name}: expected {form}.");
                    return [];
                }
            },
        };

    /// <summary>
    /// Makes the command run a service until it is stopped. A failure that is not a bug ends it with one line.
    /// </summary>
    public static RootCommand RunsService(
        this RootCommand root,
        string name,
        string logCategory,
        Func<ParseResult, ILogger, TimeProvider, CancellationToken, Task> run
    )
    {
        root.HelpName = name;
        root.SetAction(
            async (parsed, stopping) =>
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
                    return 0;
                }
                catch (Exception e)
                    when (e
                            is IHasErrorCode
                                or IOException
                                or UnauthorizedAccessException
                                or SocketException
                                or FormatException
                    )
                {
                    await parsed.InvocationConfiguration.Error.WriteLineAsync(
                        ErrorCodeMapper.FromException(e).Format($"{name}: {e.Message}")
                    );
                    return 1;
                }
            }
        );
        return root;
    }
}

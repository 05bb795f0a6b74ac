using System.CommandLine;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Monitor.Hosting;
using Cairn.Security;
using Command = System.CommandLine.Command;

namespace Cairn.Monitor.Workers;

/// <summary>Claims and continues an operation. The executable supplies this, so the monitor has no volume code.</summary>
internal delegate Task WorkerBody(
    CairnClientOptions options,
    OperationAttempt queued,
    Action<string> notify,
    CancellationToken stop
);

/// <summary>The hidden command <c>cairn worker MONITOR OWNER OPERATION ATTEMPT</c>, which only a monitor runs.</summary>
internal static class WorkerCommandLine
{
    public const string Name = "worker";

    /// <summary>The time that a worker has to release its operation.</summary>
    public static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(6);

    public static RootCommand Build(WorkerBody body)
    {
        DaemonDescription worker = new("cairn worker", "Cairn.Worker")
        {
            IsService = true,
            StopTimeout = StopTimeout,
            GetErrorCode = static e =>
                ErrorCodes.FromName((e as CairnException)?.Code) ?? ErrorCodeMapper.FromException(e),
        };
        Argument<string> monitor = new("monitor");
        Argument<string> owner = new("owner");
        Argument<ulong> operation = new("operation");
        Argument<uint> attempt = new("attempt");
        Command command = new(Name, "Continue one operation. Only a monitor runs this command.")
        {
            monitor,
            owner,
            operation,
            attempt,
            worker.Options.Conf,
            worker.Options.Set,
        };
        worker.RunsDaemon(command, RunAsync);
        return new RootCommand { command };

        async Task RunAsync(DaemonHost host)
        {
            ParseResult parsed = host.Arguments;
            CairnConfig config = worker.Options.LoadConfig(parsed, parsed.GetRequiredValue(monitor));
            MonitorSettings settings = MonitorSettings.From(config);
            using var identity = EntityIdentity.Borrow(config.TlsDirectory, config.Entity, settings.DataDirectory);

            CairnClientOptions asMonitor = CairnClientOptions.ForMonitor(config, identity, settings.Self.Address);
            CairnClientOptions asOwner = asMonitor with { User = new GatewayUser(parsed.GetRequiredValue(owner)) };
            OperationAttempt queued = new() { Id = parsed.GetValue(operation), Number = parsed.GetValue(attempt) };
            await body(asOwner, queued, parsed.InvocationConfiguration.Error.WriteLine, host.Stopping);
        }
    }

    /// <param name="configuration">The options with which the monitor has found its configuration.</param>
    public static string[] FormatArguments(string monitor, OperationRecord operation, string[] configuration) =>
        [Name, monitor, operation.Owner, $"{operation.Id}", $"{operation.Attempt}", .. configuration];
}

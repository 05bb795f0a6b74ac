using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// What the client library needs of a <see cref="MonitorSession"/>. The simulator has the other implementation.
/// </summary>
public interface IMonitorSession : IAsyncDisposable
{
    /// <inheritdoc cref="MonitorSession.Fault"/>
    MonitorException? Fault { get; }

    /// <inheritdoc cref="MonitorSession.Clients"/>
    IEnumerable<MonitorService.MonitorServiceClient> Clients { get; }

    /// <inheritdoc cref="MonitorSession.Subscribe"/>
    void Subscribe(OsdMap? knownMap, IMapSink sink, bool isOsd = false);

    /// <inheritdoc cref="MonitorSession.SubmitCommandAsync"/>
    Task<CommandResult> SubmitCommandAsync(Command command, CancellationToken cancellationToken);

    /// <inheritdoc cref="MonitorSession.GetLatestEpochAsync"/>
    Task<Epoch> GetLatestEpochAsync(CancellationToken cancellationToken);

    /// <inheritdoc cref="MonitorSession.CallAsync"/>
    Task<T> CallAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<T>> call,
        CancellationToken cancellationToken
    );

    /// <summary>
    /// Checks that the monitors are not known to have lost map history. OSDs ignore clients that use their maps.
    /// </summary>
    /// <exception cref="MonitorException">The leader reports such a loss.</exception>
    Task VerifyHistoryAsync(CancellationToken cancellationToken) => Task.CompletedTask;
}

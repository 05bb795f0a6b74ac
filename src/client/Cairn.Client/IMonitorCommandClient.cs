using Cairn.Maps.Commands;

namespace Cairn.Client;

/// <summary>Submits commands to a cluster's monitors. Tests implement this interface without real monitors.</summary>
internal interface IMonitorCommandClient
{
    /// <inheritdoc cref="CairnClient.ExecuteCommandAsync"/>
    Task<CommandResult> SubmitCommandAsync(Command command, CancellationToken cancellationToken = default);

    /// <summary>Waits for the map that is the latest at the time of the call.</summary>
    Task RefreshAsync(CancellationToken cancellationToken);
}

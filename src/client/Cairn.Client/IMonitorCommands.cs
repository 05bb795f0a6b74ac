using Cairn.Maps.Commands;

namespace Cairn.Client;

/// <summary>The commands that change a cluster through its monitors. Tests implement this without monitors.</summary>
internal interface IMonitorCommands
{
    /// <inheritdoc cref="CairnClient.CommandAsync"/>
    Task<CommandResult> CommandAsync(Command command, CancellationToken cancellationToken = default);

    /// <summary>Waits for the map that is the newest at the time of the call.</summary>
    Task RefreshAsync(CancellationToken cancellationToken);
}

using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Volumes;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// Records the order in which the monitors have granted the guests' requests for the lock. The guests' own calls would
/// excuse too much, because a call whose server was killed might take effect at any later time.
/// </summary>
internal sealed class TakeoverLog
{
    private readonly Dictionary<(ulong Client, ulong Handle), ClientProcess> _guestsByHandle = [];
    private readonly Dictionary<GuestId, ClientProcess> _nbdClients = [];
    private readonly List<ClientProcess> _grantees = [];

    public TakeoverLog(SimCluster simCluster)
    {
        simCluster.Monitor.Committed += (change, result, _) => OnCommitted(change.Command?.Volume, result.Status);
    }

    /// <summary>Records for which guest a volume is open. Call it before the volume asks for the lock.</summary>
    public void Register(Volume volume, ClientProcess guest)
    {
        ulong client = volume.RequiredHandle.Catalog.Client.Id;
        _guestsByHandle[(client, volume.RequiredHandle.Number)] = guest;
    }

    /// <summary>Records an NBD client before it connects, because an incoming one asks for the lock in its handshake.</summary>
    public void Register(GuestId nbdClient, ClientProcess guest) => _nbdClients[nbdClient] = guest;

    /// <summary>Whether another guest has been granted the lock, or its succession, after this one.</summary>
    public bool HasRival(ClientProcess guest) =>
        _grantees.SkipWhile(other => other != guest).Any(other => other != guest);

    private void OnCommitted(VolumeCommand? command, CommandStatus status)
    {
        if (command?.Open?.Guest is not null && _nbdClients.TryGetValue(command.Open.Guest, out ClientProcess? opener))
        {
            _guestsByHandle[(command.Client.Id, command.Handle)] = opener;
        }

        // A claim only continues an earlier grant.
        if (status != CommandStatus.Ok || command?.Acquire is null || command.Acquire.Intent == LockIntent.Claim)
        {
            return;
        }

        if (_guestsByHandle.TryGetValue((command.Client.Id, command.Handle), out ClientProcess? guest))
        {
            _grantees.Add(guest);
        }
    }
}

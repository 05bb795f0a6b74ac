using Cairn.Maps;
using Cairn.Maps.Losses;

namespace Cairn.Client;

/// <summary>
/// Decides whether a service may remove data because of what it has read from its own objects; see
/// <see cref="ServiceObject"/>. The service creates a guard before it reads them, and asks it afterward.
/// </summary>
/// <remarks>
/// What was read while a loss was unacknowledged stays untrusted, because the administrator may have corrected it since.
/// </remarks>
/// <param name="pool">The pool of the service's objects.</param>
internal sealed class RemovalGuard(CairnClient client, long pool)
{
    // In the opposite order, a loss that arrived between these two reads of the map would be missed.
    private readonly Epoch _initialLoss = client.Map.Losses.GetLastIn(pool);
    private readonly bool _wasSuspended = ServiceObject.IsRemovalSuspended(client.Map, pool);

    /// <summary>Whether the latest map that has arrived forbids removals. It then stays so for this guard.</summary>
    public bool IsSuspended => _wasSuspended || client.Map.Losses.GetLastIn(pool) != _initialLoss;

    /// <summary>Fetches the current map, because a read can show the effect of a loss before its map has arrived.</summary>
    public async Task<bool> AllowsRemovalAsync(CancellationToken token)
    {
        await client.RefreshAsync(token).NoContext();
        return !IsSuspended;
    }
}

namespace Cairn.Client;

/// <summary>The processes that may write to a namespace, as recorded in one epoch of the cluster map.</summary>
/// <param name="Epoch">The epoch of that map.</param>
/// <param name="Owners">The writers. There is more than one only if they share the lock.</param>
/// <param name="TakenOverEndpoints">
/// The endpoints of the servers whose lock has since been taken by another writer.
/// </param>
public sealed record NamespaceLock(
    long Epoch,
    IReadOnlyList<NamespaceLockOwner> Owners,
    IReadOnlyList<string> TakenOverEndpoints
)
{
    /// <summary>
    /// The endpoints of the servers that released the lock while they had clients, if nobody has written since.
    /// </summary>
    public IReadOnlyList<string> ResumableEndpoints { get; init; } = [];
}

/// <summary>A process that may write to a namespace.</summary>
/// <param name="Entity">Its entity name, such as "client.host1".</param>
/// <param name="ClientId">Its <see cref="CairnClient.Id"/>.</param>
/// <param name="Host">The host that it reports to run on.</param>
/// <param name="Since">When it acquired the lock, by the monitors' clock.</param>
/// <param name="Epoch">
/// The epoch in which it acquired the lock. Its operations from earlier epochs are rejected.
/// </param>
/// <param name="Endpoint">For a server, the address at which its clients reconnect. Otherwise empty.</param>
/// <param name="IsShared">Whether it allows concurrent writers.</param>
public sealed record NamespaceLockOwner(
    string Entity,
    ulong ClientId,
    string Host,
    DateTimeOffset Since,
    long Epoch,
    string Endpoint,
    bool IsShared
);

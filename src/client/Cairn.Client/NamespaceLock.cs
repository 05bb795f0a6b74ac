namespace Cairn.Client;

/// <summary>The processes that may write to a namespace, as recorded in one epoch of the cluster map.</summary>
/// <param name="Epoch">The epoch of that map.</param>
/// <param name="Owners">The writers. There is more than one only if they share the lock.</param>
/// <param name="FencedOwners">
/// For a volume, the servers whose guests have lost the lock, and must be restarted before they can write again.
/// </param>
public sealed record NamespaceLock(
    long Epoch,
    IReadOnlyList<NamespaceLockOwner> Owners,
    IReadOnlyList<NamespaceLockOwner> FencedOwners
);

/// <summary>A process that may write to a namespace.</summary>
/// <param name="Entity">Its entity name, such as "client.host1".</param>
/// <param name="ClientId">Its <see cref="CairnClient.Id"/>.</param>
/// <param name="Host">The host that it reports to run on.</param>
/// <param name="Since">When it acquired the lock, by the monitors' clock.</param>
/// <param name="Epoch">
/// The epoch in which it acquired the lock. Its operations from earlier epochs are rejected.
/// </param>
/// <param name="Attachment">For a volume, the number that distinguishes its users within the process.</param>
/// <param name="IsShared">Whether it allows concurrent writers.</param>
public sealed record NamespaceLockOwner(
    string Entity,
    ulong ClientId,
    string Host,
    DateTimeOffset Since,
    long Epoch,
    ulong Attachment,
    bool IsShared
);

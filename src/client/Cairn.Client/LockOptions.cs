namespace Cairn.Client;

/// <summary>Describes a lock to acquire. Each text can have up to 100 bytes of UTF-8.</summary>
public sealed record LockOptions
{
    /// <summary>The name of the lock. An object's locks of different names are independent.</summary>
    public string Name { get; init; } = "";

    /// <summary>
    /// Whether others can hold the lock at the same time, if they also share it and have the same <see cref="Tag"/>.
    /// </summary>
    public bool Shared { get; init; }

    /// <summary>Distinguishes groups of shared holders that exclude each other.</summary>
    public string Tag { get; init; } = "";

    /// <summary>A text for people who list the locks, such as a host name.</summary>
    public string Description { get; init; } = "";

    /// <summary>
    /// How long the lock lasts without a renewal: from a second to a day, or <see cref="Timeout.InfiniteTimeSpan"/>
    /// until it is released or broken. Choose more than a failover takes. The default is 30 seconds, like Ceph's
    /// <c>osd_client_watch_timeout</c>.
    /// </summary>
    public TimeSpan Lease { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>Whether to renew the lease in the background, whenever a third of it has passed.</summary>
    public bool AutoRenew { get; init; } = true;
}

/// <summary>A holder of a lock.</summary>
/// <param name="Id">See <see cref="IObjectLock.Id"/>.</param>
/// <param name="Name">See <see cref="LockOptions.Name"/>.</param>
/// <param name="Shared">See <see cref="LockOptions.Shared"/>.</param>
/// <param name="Tag">See <see cref="LockOptions.Tag"/>.</param>
/// <param name="Description">See <see cref="LockOptions.Description"/>.</param>
/// <param name="Entity">The holder's entity, such as <c>client.web</c>.</param>
/// <param name="ClientId">The holder's <see cref="CairnClient.Id"/>.</param>
/// <param name="Lease">See <see cref="LockOptions.Lease"/>.</param>
/// <param name="FencingToken">See <see cref="IObjectLock.FencingToken"/>.</param>
public sealed record LockInfo(
    ulong Id,
    string Name,
    bool Shared,
    string Tag,
    string Description,
    string Entity,
    ulong ClientId,
    TimeSpan Lease,
    ObjectVersion FencingToken
);

namespace Cairn.Pg.Messages;

/// <summary>
/// The versions of the protocol between replicas. Each replica announces its newest version in its peering messages,
/// and two replicas use the lower of their versions, so that neither is sent a message that it would misinterpret. A
/// release adds at most one version.
/// </summary>
public static class PgProtocol
{
    /// <summary>The oldest version that a peer may have. Cairn 0.1 had version 5.</summary>
    public const uint Oldest = 6;

    public const uint Newest = 6;
}

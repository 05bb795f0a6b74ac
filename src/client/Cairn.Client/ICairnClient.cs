namespace Cairn.Client;

/// <summary>
/// The members of <see cref="CairnClient"/> that applications use, so that unit tests can substitute it.
/// </summary>
public interface ICairnClient : IAsyncDisposable
{
    /// <inheritdoc cref="CairnClient.Id"/>
    ulong Id { get; }

    /// <inheritdoc cref="CairnClient.ConnectAsync(CancellationToken)"/>
    Task ConnectAsync(CancellationToken cancellationToken = default);

    /// <inheritdoc cref="CairnClient.OpenPoolAsync"/>
    Task<IPoolContext> OpenPoolAsync(string name, CancellationToken cancellationToken = default);

    /// <inheritdoc cref="CairnClient.CreatePoolAsync"/>
    Task<IPoolContext> CreatePoolAsync(
        string name,
        int? copies = null,
        int? pgNum = null,
        CancellationToken cancellationToken = default
    );

    /// <inheritdoc cref="CairnClient.RemovePoolAsync"/>
    Task RemovePoolAsync(string name, CancellationToken cancellationToken = default);

    /// <inheritdoc cref="CairnClient.GetUsageAsync"/>
    Task<ClusterUsage> GetUsageAsync(CancellationToken cancellationToken = default);

    /// <inheritdoc cref="CairnClient.CreateSnapshotAsync(IEnumerable{PoolContext}, CancellationToken)"/>
    Task<SnapshotInfo> CreateSnapshotAsync(
        IEnumerable<IPoolContext> namespaces,
        CancellationToken cancellationToken = default
    );

    /// <inheritdoc cref="CairnClient.Entity"/>
    string Entity { get; }

    /// <inheritdoc cref="CairnClient.RefreshMapAsync"/>
    Task RefreshMapAsync(CancellationToken cancellationToken = default);
}

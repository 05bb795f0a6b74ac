using System.Collections;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Snapshots;

/// <summary>The lock provider for a volume that is opened at a snapshot, which can never be locked for writing.</summary>
internal sealed class ReadOnlyLockProvider(PoolContext data) : IVolumeLockProvider
{
    public string? OtherOwner => null;

    public NamespaceState State => new(new NamespaceId(data.PoolId, data.Namespace));

    public Task<(Epoch Since, BitArray Exist)> AcquireAsync(IReadOnlyList<string> names, Func<NamespaceState, string?>? getRefusalReason) =>
        throw new VolumeException(ErrorCode.VolumeReadOnly, "cannot write to a snapshot");

    public Task<BitArray> FindObjectsAsync(IReadOnlyList<string> names) => data.FindObjectsAsync(names, CancellationToken.None);

    public bool HasOrphanedLock => false;

    public Task ReleaseAsync(bool mayReconnect) => Task.CompletedTask;

    public Task WaitUntilLostAsync(Epoch since, CancellationToken cancellationToken) =>
        new TaskCompletionSource().Task.WaitAsync(cancellationToken);

    public void Unregister()
    {
        // There is no lock to release.
    }
}

using System.Collections;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Snapshots;

/// <summary>The writers of a volume that is opened at a snapshot: there are none.</summary>
internal sealed class SnapshotReaders(PoolContext data) : IVolumeWriters
{
    public string? OtherWriter => null;

    public NamespaceState State => new(new NamespaceId(data.PoolId, data.Namespace));

    public Task<(Epoch Since, BitArray Exist)> TakeAsync(IReadOnlyList<string> names, Func<NamespaceState, string?>? objection) =>
        throw new VolumeException(ErrorCode.VolumeReadOnly, "what a volume was can't be written");

    public Task<BitArray> FindAsync(IReadOnlyList<string> names) => data.FindObjectsAsync(names, CancellationToken.None);

    public bool IsLeftTaken => false;

    public Task ReleaseAsync(bool mayReturn) => Task.CompletedTask;

    public Task WhenLostAsync(Epoch since, CancellationToken cancellationToken) =>
        new TaskCompletionSource().Task.WaitAsync(cancellationToken);

    public void LetGo()
    {
        // Nobody has it.
    }
}

using System.Globalization;

namespace Cairn.Maps.Volumes;

public sealed partial class VolumeRecord
{
    /// <summary>The longest chain of clones of clones. See <see cref="FlattenPolicy"/>.</summary>
    public const int MaxAncestors = 64;

    /// <summary>
    /// Whether the current content reads from a parent. Older snapshots may do so even if it does not.
    /// </summary>
    public bool ReadsFromParent => Parent is { Size: > 0 };

    /// <summary>Whether an unfinished job has left a mixture of old and new data.</summary>
    public bool IsInconsistent =>
        Job?.Kind is VolumeJobKind.Import or VolumeJobKind.ImportDiff or VolumeJobKind.Restore;

    /// <summary>Whether the volume has been removed, but its snapshots have not.</summary>
    public bool IsKeptForSnapshots => Trash is { HasRetentionAfterSnapshotsMs: true };

    /// <summary>Whether the volume is a copy of a mirrored volume that is not the primary one.</summary>
    public bool IsSecondary => Mirror is { Role: not VolumeMirrorRole.Primary };

    /// <summary>
    /// Whether the volume is the copy that another cluster synchronizes, whatever its role. Its mirror snapshots are
    /// restore points, which the monitors protect from that cluster's key.
    /// </summary>
    public bool IsRemoteCopy => Mirror is { Target: "" };

    /// <summary>The epoch of the newest loss of data that can have affected the volume, if any.</summary>
    public Epoch LastLossEpoch => new(LastLoss?.Epoch ?? 0);

    /// <summary>The largest size that the volume is known to have had.</summary>
    public ulong LargestSize
    {
        get
        {
            // Release 0.1 did not record the former size, so its snapshots and unfinished shrinks count too.
            ulong[] sizes = [Size, PreviousSize, LargestFormerSize, .. SizeHistory.Select(static entry => entry.Size)];
            return sizes.Max();
        }
    }

    /// <summary>Whether the volume may have lost data since one of its snapshots was created.</summary>
    public bool MayHaveLostDataSince(ulong snapshot) => LastLoss is not null && snapshot <= LastLoss.NewestSnapshot;
}

public sealed partial class SnapshotRecord
{
    /// <summary>The name, or the ID if there is none.</summary>
    public string Label => Name.Length > 0 ? Name : Snapshot.ToString(CultureInfo.InvariantCulture);
}

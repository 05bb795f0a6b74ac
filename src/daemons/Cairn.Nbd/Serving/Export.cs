using Cairn.Nbd.Protocol;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>
/// A volume that is shared by this server's clients. Once a write is acknowledged on one connection, it is visible on
/// all others.
/// </summary>
internal sealed class Export(Volume volume)
{
    private readonly TaskCompletionSource _closed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public Volume Volume => volume;

    /// <summary>
    /// The number of connections that use the export. Guarded by the lock of <see cref="ExportManager"/>.
    /// </summary>
    public int ReferenceCount { get; set; }

    /// <summary>
    /// Why a client that may have used an earlier server must not use this export, or null if it may.
    /// </summary>
    public VolumeException? ResumeRefusal { get; init; }

    /// <summary>The wait reason that was last logged.</summary>
    public string? LoggedWaitReason { get; set; }

    /// <summary>Completes when the last user has disconnected and the volume is closed.</summary>
    public Task Closed => _closed.Task;

    public ExportInfo Info => new(volume.Info.ToString(), volume.Size, volume.IsReadOnly);

    public ExportBinding Bind(ProcessIdentity process, string name) =>
        new(
            process,
            name,
            volume.Info.Identity.Pool,
            volume.Info.Identity.Id,
            volume.Info.SnapshotId,
            volume.Handle!.OpenedVersion
        )
        {
            IsShared = volume.IsShared,
        };

    /// <summary>Updates the volume's size and the validity of its handle, if the monitors can be reached.</summary>
    public async Task TryRefreshAsync() =>
        await volume.RefreshAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    public void SetClosed() => _closed.SetResult();
}

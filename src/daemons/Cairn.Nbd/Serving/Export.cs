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

    /// <summary>Describes what a local process has opened, for the <see cref="ReconnectRegistry"/>.</summary>
    /// <param name="name">The export name that the process asked for.</param>
    public ExportBinding Bind(ProcessIdentity process, string name)
    {
        VolumeInfo info = volume.Info;
        (long pool, string id) = info.Identity;
        return new ExportBinding(process, name, pool, id, info.SnapshotId, volume.Handle!.OpenedVersion)
        {
            IsShared = volume.IsShared,
        };
    }

    /// <summary>Updates the volume's size and the validity of its handle, if the monitors can be reached.</summary>
    public async Task TryRefreshAsync() =>
        await volume.RefreshAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    public void SetClosed() => _closed.SetResult();
}

using Cairn.Nbd.Protocol;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>A volume as this server's clients share it. Once a write is answered on one connection, all others see it.</summary>
internal sealed class Export(VolumePool pool, Volume volume)
{
    private readonly TaskCompletionSource _closed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public Volume Volume => volume;

    /// <summary>The pool's id.</summary>
    public long Pool => pool.Id;

    /// <summary>Connections that use it. Under the lock of <see cref="Exports"/>.</summary>
    public int Users { get; set; }

    /// <summary>The reason for waiting that was last logged.</summary>
    public string? Reported { get; set; }

    /// <summary>Completes when the last of its users has left, and the volume is closed.</summary>
    public Task Closed => _closed.Task;

    public ExportInfo Info => new(volume.Info.ToString(), volume.Size, volume.IsReadOnly);

    /// <summary>Rereads the volume's size after a request beyond its end, because it may have just grown.</summary>
    public Task UpdateAsync() => pool.UpdateAsync();

    public void SetClosed() => _closed.SetResult();
}

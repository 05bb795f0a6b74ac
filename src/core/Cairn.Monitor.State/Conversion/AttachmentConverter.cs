using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Conversion;

/// <summary>
/// Connects the handles, locks and publications of release 0.1 to attachments. A monitor replays the end of that
/// release's log by the old rules, because the OSDs already have the resulting maps. The first newer entry converts.
/// </summary>
internal static class AttachmentConverter
{
    /// <summary>Replays a command whose rules were entirely different in release 0.1.</summary>
    /// <returns>The result message, or null if this is another command.</returns>
    public static string? Replay(CatalogEditor editor, VolumeCommand command) =>
        command.ActionCase switch
        {
            VolumeCommand.ActionOneofCase.Open => LegacyHandles.Open(editor, command),
            VolumeCommand.ActionOneofCase.Close => LegacyHandles.Close(editor, command),
            VolumeCommand.ActionOneofCase.BreakLock => LegacyVolumeLocks.BreakLock(editor, command),
            _ => null,
        };

    /// <summary>
    /// Turns the publications into attachments. Handles and locks are dropped, because all clients are stopped for
    /// the upgrade.
    /// </summary>
    public static void Convert(Draft draft)
    {
        CatalogEditor.RunAsMonitor(draft, editor =>
        {
            IEnumerable<PoolCatalog> pools = editor.Catalog.Pools.Values.Where(static pool => pool.IsLoaded);
            foreach (CatalogVolume volume in pools.SelectMany(static pool => pool.Volumes.Values))
            {
                AttachmentProjection.Rebuild(editor, volume);
            }
        });
    }
}

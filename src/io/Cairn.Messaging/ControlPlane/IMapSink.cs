using Cairn.Maps;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Receives cluster maps as they arrive. Calls are never concurrent.</summary>
public interface IMapSink
{
    /// <param name="map">
    /// The map of the next epoch, or a later one if the monitors have trimmed the epochs in between.
    /// </param>
    void OnMap(OsdMap map);

    /// <summary>
    /// Signals that the next map belongs to a different history, regardless of its epoch, because the previous maps
    /// came from monitors that had lost map history. Never called for an OSD.
    /// </summary>
    void OnMapHistoryReset() { }
}

namespace Cairn.Monitor.State.Conversion;

/// <summary>
/// Recognizes the snapshots that a monitor recovery of release 0.1 wrote. Without a backup, that release recorded the
/// lowest feature level that the map implied instead of its own. The content needs no conversion, and the next log
/// entry raises the level.
/// </summary>
internal static class RecoveredSnapshot
{
    private const uint LevelBeforeFirstBoot = 4;
    private const uint LevelWithVolumeCatalog = 9;
    private const uint LevelWithEncryption = 14;
    private const uint LevelAfterFirstBoot = 15;

    /// <summary>A recovery adds this number to the version of the monitor map.</summary>
    private const uint MonitorMapVersionStep = 1000;

    public static bool Matches(MonitorState state)
    {
        bool hasImpliedLevel =
            state.ActiveFeatureLevel
            is LevelBeforeFirstBoot
                or LevelWithVolumeCatalog
                or LevelWithEncryption
                or LevelAfterFirstBoot;
        bool wasRecovered = state.Map?.Monitors.Version >= MonitorMapVersionStep;
        return hasImpliedLevel && wasRecovered;
    }
}

namespace Cairn.Pg.Reservations;

/// <summary>
/// The priorities of reservations. As in Ceph (<c>OSD_RECOVERY_PRIORITY_*</c>), lost redundancy takes precedence over
/// misplaced data.
/// </summary>
internal static class ReservationPriority
{
    public const int Backfill = 100;
    public const int DegradedBackfill = 140;
    public const int Recovery = 180;
    public const int Inactive = 220;
    public const int Forced = 255;

    /// <summary>
    /// Scrubs have their own reserver. A scrub that an administrator requested takes precedence over scheduled ones.
    /// </summary>
    public const int RequestedScrub = 20;
    public const int ScheduledScrub = 10;
}

namespace Cairn.Pg.Reservations;

/// <summary>
/// Identifies one of an OSD's reservers. Recovery and backfill hold a local reservation on the primary's OSD and a
/// remote one on each receiving OSD. Scrubs, snapshot trimming and namespace purges hold one on the primary's OSD.
/// </summary>
public enum ReservationKind
{
    Local = 0,
    Remote = 1,

    /// <summary>Limits how many PGs of this OSD are scrubbed concurrently (<c>osd_max_scrubs</c>).</summary>
    Scrub = 2,

    /// <summary>Limits how many PGs trim snapshots or purge deleted namespaces concurrently.</summary>
    Removal = 3,
}

namespace Cairn.Pg.Scrub;

/// <summary>The kind of scrub that a PG's schedule calls for at some moment.</summary>
internal enum DueScrub
{
    None,
    Shallow,
    Deep,
}

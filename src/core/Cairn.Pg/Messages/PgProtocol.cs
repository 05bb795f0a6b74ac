namespace Cairn.Pg.Messages;

/// <summary>
/// What a program understands of what copies say to each other. It is told with messages that every copy sends while peering, so that
/// nobody is sent what it would take for something else.
/// </summary>
public static class PgProtocol
{
    /// <summary>
    /// A copy may be sent only what changed since the version that it has (<see cref="Push.Since"/>), and may be told of a write to an
    /// object that it lacks (<see cref="RepOp.Have"/>).
    /// </summary>
    public const uint Changes = 1;

    /// <summary>Objects can have older states. The monitors make sure that no OSD below this level serves a PG with snapshots.</summary>
    public const uint States = 2;

    /// <summary>A copy can be sent an object's older states ahead of its current one (<see cref="Push.Newest"/>).</summary>
    public const uint Past = 3;

    public const uint Newest = Past;
}

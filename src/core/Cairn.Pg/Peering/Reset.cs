namespace Cairn.Pg.Peering;

/// <summary>
/// An interval has ended, and the PG waits for the newest map (<see cref="Inputs.ActMap"/>) before entering the next
/// state.
/// </summary>
internal sealed class Reset(PgCore pg) : PeeringState(pg) { }

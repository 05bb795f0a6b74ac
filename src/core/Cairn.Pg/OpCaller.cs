namespace Cairn.Pg;

/// <summary>
/// The sender of a client operation, which becomes the holder of the locks and watches that it acquires.
/// </summary>
/// <param name="Entity">The name that the sender has authenticated as.</param>
/// <param name="Client">The client ID in the request.</param>
public readonly record struct OpCaller(string Entity, ulong Client);

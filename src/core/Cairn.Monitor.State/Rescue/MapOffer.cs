namespace Cairn.Monitor.State.Rescue;

/// <summary>Maps from which a monitor recovery could continue, and the source that has supplied them.</summary>
internal sealed record MapOffer(MapWitness Source, RecoveredMaps Maps);

namespace Cairn.Simulation.Partitions;

/// <summary>The shape of the broken links between the hosts. Every host still reaches the monitors.</summary>
public enum CutPattern
{
    /// <summary>No link is broken, so the history has only crashes, pauses and restarts.</summary>
    None,

    TwoSites,

    IsolatedHost,

    SingleLink,

    /// <summary>Each host reaches only its two neighbors in a line.</summary>
    Chain,

    /// <summary>Some hosts cannot connect to some others, which may still connect to them.</summary>
    OneWay,

    /// <summary>Links are broken between single OSDs, also within a host.</summary>
    RandomOsds,
}

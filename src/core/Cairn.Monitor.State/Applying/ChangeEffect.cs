namespace Cairn.Monitor.State.Applying;

/// <summary>What the handler of a change has modified. The record of a command's result does not count.</summary>
public enum ChangeEffect
{
    None,

    /// <summary>The replicated state, but not the map.</summary>
    State,

    /// <summary>The map, and possibly other state.</summary>
    Map,
}

namespace Cairn.Crush.Fuzz;

/// <summary>The formats in which a map can be supplied from outside.</summary>
public enum MapFormat
{
    /// <summary>The text of <c>crushtool -d</c>.</summary>
    Text,

    /// <summary>Ceph's compiled format.</summary>
    Compiled,

    /// <summary>Cairn's own wire format.</summary>
    Wire,
}

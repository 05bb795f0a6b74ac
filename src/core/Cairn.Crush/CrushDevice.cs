namespace Cairn.Crush;

/// <summary>A device in a CRUSH map: its OSD id, name and optional device class.</summary>
public sealed record CrushDevice(int Id, string Name, string? Class = null);

namespace Cairn.Crush;

/// <summary>A CRUSH map is inconsistent, or a change to it is impossible. The message names the cause.</summary>
public sealed class CrushException(string message) : Exception(message);

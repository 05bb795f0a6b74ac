namespace Cairn.Configuration;

/// <summary>One <c>option = value</c> line of the configuration file.</summary>
internal readonly record struct IniLine(string Section, string Name, string Value, int LineNumber);

namespace Cairn.Crush.Text;

/// <summary>A <c>device ID NAME [class CLASS]</c> declaration.</summary>
internal readonly record struct DeviceSyntax(int Id, Token Name, Token? Class);

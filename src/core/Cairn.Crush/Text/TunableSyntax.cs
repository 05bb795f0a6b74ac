namespace Cairn.Crush.Text;

/// <summary>A <c>tunable NAME VALUE</c> declaration.</summary>
internal readonly record struct TunableSyntax(Token Name, int Value);

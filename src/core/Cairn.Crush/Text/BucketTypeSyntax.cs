namespace Cairn.Crush.Text;

/// <summary>A <c>type ID NAME</c> declaration.</summary>
internal readonly record struct BucketTypeSyntax(int Id, Token Name);

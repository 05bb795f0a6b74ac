namespace Cairn.Crush.Text;

/// <summary>An <c>id ID class CLASS</c> line, which gives the id of a shadow bucket.</summary>
internal readonly record struct ShadowIdSyntax(Token Class, int Id);

using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;
using Microsoft.CodeAnalysis.CSharp.Syntax;

namespace Cairn.Architecture.Tests.Tidy;

/// <summary>
/// Limits the complexity of each member. Unlike a limit on lines, this cannot be met by compressing code.
/// </summary>
public sealed class CognitiveComplexityTests
{
    /// <summary>The default of SonarSource's analyzers.</summary>
    private const int MaxComplexity = 15;

    [Fact]
    public void No_member_is_too_complex()
    {
        string[] found = [.. SourceFile.All.SelectMany(FindComplexMembers)];

        Assert.True(found.Length == 0, $"Use guard clauses, and give the steps names:\n{string.Join('\n', found)}");
    }

    [Theory]
    [InlineData("Run();", 0)]
    [InlineData("if (a) { } else if (b) { } else { }", 3)]
    [InlineData("if (a) { } else if (b) { if (c) { } }", 4)]
    [InlineData("while (a) { foreach (int b in c) { if (d) { } } }", 6)]
    [InlineData("return a ? 1 : b ? 2 : 3;", 3)]
    [InlineData("return a && b && (c && d);", 1)]
    [InlineData("return a && b || c && d;", 3)]
    [InlineData("return a switch { 1 => 2, 3 => 4, _ => 5 };", 1)]
    [InlineData("try { } catch (IOException) { if (a) { } } finally { }", 3)]
    [InlineData("Run(() => a ? 1 : 2);", 2)]
    public void Branches_cost_more_when_they_are_nested(string body, int expected)
    {
        SyntaxNode root = CSharpSyntaxTree.ParseText($"class C {{ int M() {{ {body} }} }}").GetRoot();

        MemberDeclarationSyntax method = Assert.Single(CognitiveComplexity.GetMembers(root));

        Assert.Equal(expected, CognitiveComplexity.Measure(method));
    }

    private static IEnumerable<string> FindComplexMembers(SourceFile file)
    {
        SyntaxNode root = CSharpSyntaxTree.ParseText(string.Join('\n', file.Lines)).GetRoot();
        foreach (MemberDeclarationSyntax member in CognitiveComplexity.GetMembers(root))
        {
            int complexity = CognitiveComplexity.Measure(member);
            if (complexity > MaxComplexity)
            {
                int line = member.GetLocation().GetLineSpan().StartLinePosition.Line + 1;
                yield return $"{file.Path}:{line}: the complexity is {complexity}, but the limit is {MaxComplexity}";
            }
        }
    }
}

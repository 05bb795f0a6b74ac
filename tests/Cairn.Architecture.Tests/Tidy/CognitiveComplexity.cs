using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;
using Microsoft.CodeAnalysis.CSharp.Syntax;

namespace Cairn.Architecture.Tests.Tidy;

/// <summary>
/// Measures how hard the control flow of a member is to follow. Each branch or loop costs 1, plus 1 for each branch,
/// loop or lambda that encloses it. Layout has no influence on the result.
/// </summary>
/// <remarks>
/// Source: G. Ann Campbell, "Cognitive Complexity: a new way of measuring understandability" (SonarSource, 2017).
/// Recursion is not counted, because finding it needs more than the syntax.
/// </remarks>
internal static class CognitiveComplexity
{
    /// <summary>Returns the methods, constructors, operators, properties and fields that a file declares.</summary>
    public static IEnumerable<MemberDeclarationSyntax> GetMembers(SyntaxNode root)
    {
        return root.DescendantNodes(static node => !IsMeasured(node)).Where(IsMeasured).Cast<MemberDeclarationSyntax>();
    }

    public static int Measure(MemberDeclarationSyntax member)
    {
        return member.DescendantNodes().Sum(GetCost);
    }

    private static bool IsMeasured(SyntaxNode node)
    {
        return node
            is BaseMethodDeclarationSyntax
                or BasePropertyDeclarationSyntax
                or BaseFieldDeclarationSyntax
                or GlobalStatementSyntax;
    }

    private static int GetCost(SyntaxNode node)
    {
        // An 'else if' costs 1, which is charged to its 'else'.
        if (node is IfStatementSyntax && node.Parent is ElseClauseSyntax)
        {
            return 0;
        }

        if (IsBranchOrLoop(node))
        {
            return 1 + GetNestingLevel(node);
        }

        if (node is ElseClauseSyntax or GotoStatementSyntax || StartsLogicalSequence(node))
        {
            return 1;
        }

        return 0;
    }

    private static bool IsBranchOrLoop(SyntaxNode node)
    {
        return node
            is IfStatementSyntax
                or ConditionalExpressionSyntax
                or SwitchStatementSyntax
                or SwitchExpressionSyntax
                or CatchClauseSyntax
                or ForStatementSyntax
                or CommonForEachStatementSyntax
                or WhileStatementSyntax
                or DoStatementSyntax;
    }

    private static int GetNestingLevel(SyntaxNode node)
    {
        return node.Ancestors().Count(IncreasesNesting);
    }

    private static bool IncreasesNesting(SyntaxNode node)
    {
        // All branches of an 'else if' chain are at the level of its first 'if'.
        if (node is IfStatementSyntax && node.Parent is ElseClauseSyntax)
        {
            return false;
        }

        return IsBranchOrLoop(node) || node is AnonymousFunctionExpressionSyntax or LocalFunctionStatementSyntax;
    }

    /// <summary>A sequence of equal operators, such as <c>a || b || c</c>, counts once.</summary>
    private static bool StartsLogicalSequence(SyntaxNode node)
    {
        if (node.Kind() is not (SyntaxKind.LogicalAndExpression or SyntaxKind.LogicalOrExpression))
        {
            return false;
        }

        SyntaxNode parent = node.Ancestors().First(static ancestor => ancestor is not ParenthesizedExpressionSyntax);
        return !parent.IsKind(node.Kind());
    }
}

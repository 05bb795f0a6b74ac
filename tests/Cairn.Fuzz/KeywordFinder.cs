using dnlib.DotNet;
using dnlib.DotNet.Emit;

namespace Cairn.Fuzz;

/// <summary>
/// Finds the keywords of a parser among its string literals. A string comparison shows the fuzzer no progress until all
/// characters match, so it would never guess them.
/// </summary>
internal static class KeywordFinder
{
    private const int MinLength = 2;
    private const int MaxLength = 40;

    /// <summary>Returns the keywords of the types in some namespaces, and in the namespaces below them.</summary>
    public static SortedSet<string> Find(IEnumerable<string> assemblies, string[] namespaces)
    {
        SortedSet<string> keywords = new(StringComparer.Ordinal);
        foreach (string assembly in assemblies)
        {
            using ModuleDefMD module = ModuleDefMD.Load(assembly);
            IEnumerable<string> literals = module
                .GetTypes()
                .Where(type => namespaces.Any(name => type.FullName.StartsWith($"{name}.", StringComparison.Ordinal)))
                .SelectMany(GetStringLiterals);
            keywords.UnionWith(literals.Where(IsKeyword));
        }

        return keywords;
    }

    private static IEnumerable<string> GetStringLiterals(TypeDef type) =>
        type
            .Methods.Where(static method => method.HasBody)
            .SelectMany(static method => method.Body.Instructions)
            .Where(static instruction => instruction.OpCode == OpCodes.Ldstr)
            .Select(static instruction => (string)instruction.Operand);

    /// <summary>Messages have spaces. Quotes and backslashes would need escaping in a dictionary.</summary>
    private static bool IsKeyword(string literal) =>
        literal.Length is >= MinLength and <= MaxLength
        && literal.All(static character => character is > ' ' and <= '~' and not '"' and not '\\');
}

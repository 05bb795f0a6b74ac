using Xunit.v3;

namespace Cairn.TestSupport;

/// <summary>
/// Marks tests that cost too much for every run of <c>scripts/test</c>. They run in <c>scripts/soak tests</c> instead.
/// </summary>
[AttributeUsage(AttributeTargets.Class | AttributeTargets.Method)]
internal sealed class SoakAttribute : Attribute, ITraitAttribute
{
    private const string TraitName = "Suite";

    /// <summary>
    /// Whether the running test has this attribute. In a class fixture, this is whether the class has it.
    /// </summary>
    public static bool IsOnCurrentTest
    {
        get
        {
            ITestContext context = TestContext.Current;
            var traits = context.TestMethod?.Traits ?? context.TestClass?.Traits;
            return traits is not null && traits.ContainsKey(TraitName);
        }
    }

    public IReadOnlyCollection<KeyValuePair<string, string>> GetTraits() => [new(TraitName, "Soak")];
}

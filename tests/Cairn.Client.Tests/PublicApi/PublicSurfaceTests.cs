using System.Reflection;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.PublicApi;

/// <summary>
/// Applications see only this project, and none of its dependencies. Its PublicAPI.Shipped.txt lists every member.
/// </summary>
public sealed class PublicSurfaceTests
{
    private static readonly Assembly Library = typeof(CairnClient).Assembly;

    [Fact]
    public void The_public_API_is_in_a_single_namespace() =>
        Assert.Equal(["Cairn.Client"], Library.GetExportedTypes().Select(static t => t.Namespace).Distinct());

    [Fact]
    public void No_public_signature_exposes_an_internal_dependency() =>
        Assert.Empty(
            Library
                .GetExportedTypes()
                .SelectMany(GetSignatureTypes)
                .SelectMany(GetComponentTypes)
                .Where(IsInternalDependency)
                .Select(static t => t.FullName)
                .Distinct()
        );

    /// <summary>Wire values are cast directly to the public enums.</summary>
    [Fact]
    public void Public_statuses_and_comparisons_have_the_same_values_as_the_internal_ones()
    {
        // The objecter sends an expired write again, or reports that its outcome is unknown.
        AssertSame<OpStatus, CairnStatus>(static s => s is not (OpStatus.Ok or OpStatus.Expired));
        AssertSame<Comparison, ValueComparison>(static _ => true);
    }

    private static void AssertSame<TInner, TPublic>(Func<TInner, bool> isExposed)
        where TInner : struct, Enum
        where TPublic : struct, Enum =>
        Assert.All(Enum.GetValues<TInner>().Where(isExposed), value =>
            Assert.Equal(value.ToString(), Enum.ToObject(typeof(TPublic), Convert.ToInt32(value, null)).ToString())
        );

    private static bool IsInternalDependency(Type type) =>
        type.Assembly != Library
        && type.Assembly.GetName().Name is { } name
        && !name.StartsWith("System.", StringComparison.Ordinal)
        && name is not "Microsoft.Extensions.Logging.Abstractions";

    private static IEnumerable<Type> GetSignatureTypes(Type type)
    {
        const BindingFlags Declared =
            BindingFlags.Public
            | BindingFlags.NonPublic
            | BindingFlags.Instance
            | BindingFlags.Static
            | BindingFlags.DeclaredOnly;
        IEnumerable<MethodBase> methods = type.GetMethods(Declared)
            .Concat<MethodBase>(type.GetConstructors(Declared))
            .Where(static m => m.IsPublic || m.IsFamily);
        return
        [
            .. methods.SelectMany(static m => m.GetParameters()).Select(static p => p.ParameterType),
            .. methods.OfType<MethodInfo>().Select(static m => m.ReturnType),
            .. type.GetFields(Declared).Where(static f => f.IsPublic || f.IsFamily).Select(static f => f.FieldType),
            .. type.GetInterfaces(),
            type.BaseType ?? typeof(object),
        ];
    }

    private static IEnumerable<Type> GetComponentTypes(Type type)
    {
        if (type.HasElementType)
        {
            return GetComponentTypes(type.GetElementType()!);
        }

        if (type.IsGenericType)
        {
            return [type, .. type.GetGenericArguments().SelectMany(GetComponentTypes)];
        }

        return [type];
    }
}

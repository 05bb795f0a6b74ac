using System.Reflection.Metadata;
using System.Reflection.PortableExecutable;

namespace Cairn.Architecture.Tests;

/// <summary>
/// The external references of a compiled assembly. The type and member reference tables contain every external type and
/// member in its code, signatures and attributes, some of which source analysis for banned namespaces would miss.
/// </summary>
internal sealed class CompiledAssembly
{
    private CompiledAssembly(string[] assemblies, string[] types, string[] members, string[] nativeImports)
    {
        Assemblies = assemblies;
        Types = types;
        Members = members;
        NativeImports = nativeImports;
    }

    public string[] Assemblies { get; }

    /// <summary>
    /// The full names of the referenced types. A nested type appears as <c>Namespace.Outer.Inner</c>.
    /// </summary>
    public string[] Types { get; }

    /// <summary>The referenced members, such as <c>System.DateTime.get_UtcNow</c>.</summary>
    public string[] Members { get; }

    public string[] NativeImports { get; }

    public static CompiledAssembly Load(string assemblyName)
    {
        using FileStream file = File.OpenRead(Path.Combine(AppContext.BaseDirectory, assemblyName + ".dll"));
        using var image = new PEReader(file);
        MetadataReader reader = image.GetMetadataReader();
        IEnumerable<string> assemblies = reader
            .AssemblyReferences.Select(reader.GetAssemblyReference)
            .Select(assembly => reader.GetString(assembly.Name));
        IEnumerable<string> types = reader.TypeReferences.Select(type => GetFullName(reader, type));
        IEnumerable<string> members = reader
            .MemberReferences.Select(reader.GetMemberReference)
            .Select(member => GetFullName(reader, member))
            .OfType<string>();
        IEnumerable<string> nativeImports = reader
            .MethodDefinitions.Select(reader.GetMethodDefinition)
            .Where(static method => !method.GetImport().Module.IsNil)
            .Select(method => reader.GetString(method.Name));
        return new CompiledAssembly([.. assemblies], [.. types], [.. members], [.. nativeImports]);
    }

    private static string GetFullName(MetadataReader reader, TypeReferenceHandle handle)
    {
        TypeReference type = reader.GetTypeReference(handle);
        string name = reader.GetString(type.Name);
        return type.ResolutionScope.Kind == HandleKind.TypeReference
            ? GetFullName(reader, (TypeReferenceHandle)type.ResolutionScope) + "." + name
            : reader.GetString(type.Namespace) + "." + name;
    }

    // Returns null for members of generic instantiations, whose type appears in the type references anyway.
    private static string? GetFullName(MetadataReader reader, MemberReference member) =>
        member.Parent.Kind == HandleKind.TypeReference
            ? GetFullName(reader, (TypeReferenceHandle)member.Parent) + "." + reader.GetString(member.Name)
            : null;
}

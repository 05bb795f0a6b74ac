using System.Collections.Concurrent;
using System.Reflection;
using System.Runtime.Loader;
using System.Text.RegularExpressions;
using System.Xml.Linq;
using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;

namespace Cairn.Simulation.Mutants;

/// <summary>
/// A separate simulator instance that uses a copy of one project with a bug injected. The copy is compiled in memory
/// and loaded next to the real one.
/// </summary>
public sealed partial class MutantCore
{
    private const string SimulatorProject = "tests/Cairn.Simulation";

    private const string Generated =
        """[assembly: System.Runtime.CompilerServices.InternalsVisibleTo("Cairn.Simulation")]""";

    private static readonly ConcurrentDictionary<(string File, string Text), SyntaxTree> Trees = new();

    private static readonly PortableExecutableReference[] References =
    [
        .. ((string)AppContext.GetData("TRUSTED_PLATFORM_ASSEMBLIES")!)
            .Split(Path.PathSeparator)
            .Select(static path => MetadataReference.CreateFromFile(path)),
    ];

    private readonly Func<ulong, string[], string?> _run;

    private MutantCore(string project, byte[] core)
    {
        var context = new MutantLoadContext(project, core);
        Assembly simulation = context.LoadFromAssemblyName(typeof(Simulation).Assembly.GetName());
        Type entry = simulation.GetType(typeof(MutantEntryPoint).FullName!)!;
        MethodInfo run = entry.GetMethod(nameof(MutantEntryPoint.Run), BindingFlags.Public | BindingFlags.Static)!;
        _run = run.CreateDelegate<Func<ulong, string[], string?>>();
    }

    /// <exception cref="InvalidOperationException">
    /// The patch no longer applies, or the result does not compile.
    /// </exception>
    public static MutantCore Compile(string root, SourcePatch patch)
    {
        CSharpCompilation compilation = CreateCompilation(root, patch);
        using var stream = new MemoryStream();
        var result = compilation.Emit(stream);
        if (!result.Success)
        {
            Diagnostic error = result.Diagnostics.First(static d => d.Severity == DiagnosticSeverity.Error);
            throw new InvalidOperationException($"mutant {patch.Name} does not compile: {error}");
        }

        return new MutantCore(compilation.AssemblyName!, stream.ToArray());
    }

    /// <summary>
    /// Returns the compiler's errors in the patched files. This is much faster than compiling the project.
    /// </summary>
    /// <exception cref="InvalidOperationException">The patch no longer applies.</exception>
    public static IEnumerable<string> FindErrors(string root, SourcePatch patch)
    {
        CSharpCompilation compilation = CreateCompilation(root, patch);
        return compilation
            .SyntaxTrees.Where(tree => patch.Files.Contains(tree.FilePath))
            .SelectMany(tree => compilation.GetSemanticModel(tree).GetDiagnostics())
            .Where(static d => d.Severity == DiagnosticSeverity.Error)
            .Select(d => $"{patch.Name}: {d}");
    }

    private static CSharpCompilation CreateCompilation(string root, SourcePatch patch)
    {
        string project = Path.GetFileName(GetProjectPath(patch));
        bool isSimulator = GetProjectPath(patch) == SimulatorProject;
        IEnumerable<SyntaxTree> trees = ReadSources(root, patch)
            .Prepend((File: "", Text: Generated))
            .Select(static source => Trees.GetOrAdd(source, Parse));
        return CSharpCompilation.Create(
            project,
            trees,
            References.Where(r => Path.GetFileNameWithoutExtension(r.FilePath) != project),
            new CSharpCompilationOptions(
                isSimulator ? OutputKind.ConsoleApplication : OutputKind.DynamicallyLinkedLibrary,
                optimizationLevel: OptimizationLevel.Release,
                allowUnsafe: true,
                nullableContextOptions: NullableContextOptions.Enable
            )
        );
    }

    private static SyntaxTree Parse((string File, string Text) source) =>
        CSharpSyntaxTree.ParseText(source.Text, new CSharpParseOptions(LanguageVersion.Latest), source.File);

    /// <summary>Returns the path of the project to compile, such as "src/core/Cairn.Pg".</summary>
    private static string GetProjectPath(SourcePatch patch)
    {
        // The simulator references no daemon. It compiles the files that it needs as its own.
        string file = patch.Files.First();
        bool belongsToDaemon = file.StartsWith("src/daemons/", StringComparison.Ordinal);
        return belongsToDaemon ? SimulatorProject : string.Join('/', file.Split('/').Take(3));
    }

    /// <summary>Lists the C# files in a project's directory, and those that the project links from elsewhere.</summary>
    private static List<string> ListFiles(string directory)
    {
        List<string> paths = [.. Directory.EnumerateFiles(directory, "*.cs", SearchOption.AllDirectories)];
        XDocument project = XDocument.Load(Directory.GetFiles(directory, "*.csproj").Single());
        foreach (XAttribute include in project.Descendants("Compile").Attributes("Include"))
        {
            string pattern = Path.GetFullPath(Path.Combine(directory, include.Value));
            paths.AddRange(Directory.EnumerateFiles(Path.GetDirectoryName(pattern)!, Path.GetFileName(pattern)));
        }

        return paths;
    }

    /// <summary>
    /// Returns the project's source files with the bug applied, and the generated files: protocols and global usings.
    /// </summary>
    /// <exception cref="InvalidOperationException">The patch no longer applies.</exception>
    private static List<(string File, string Text)> ReadSources(string root, SourcePatch patch)
    {
        var unused = patch.Files.ToHashSet(StringComparer.Ordinal);
        var sources = new List<(string, string)>();
        string project = GetProjectPath(patch);
        List<string> paths = ListFiles(Path.Combine(root, project));
        foreach (string path in paths.Order(StringComparer.Ordinal))
        {
            string file = Path.GetRelativePath(root, path);
            if (IsCompiled(project, file))
            {
                unused.Remove(file);
                string patched = patch.Apply(file, File.ReadAllText(path));
                sources.Add((file, ReplaceGeneratedMethods(patched)));
            }
        }

        if (unused.Count > 0)
        {
            throw new InvalidOperationException(
                $"mutant {patch.Name} changes files that are not in {project}: {string.Join(", ", unused)}"
            );
        }

        return sources;
    }

    private static bool IsCompiled(string project, string file)
    {
        string generated = $"{project}/obj/Release/net11.0";
        bool isProtocol = file.StartsWith($"{generated}/cairn/", StringComparison.Ordinal);
        bool isGlobalUsings = file == $"{generated}/{Path.GetFileName(project)}.GlobalUsings.g.cs";
        bool isBuildOutput =
            file.StartsWith($"{project}/obj/", StringComparison.Ordinal)
            || file.StartsWith($"{project}/bin/", StringComparison.Ordinal);
        return !isBuildOutput || isProtocol || isGlobalUsings;
    }

    /// <summary>Gives a body to each partial method that a source generator would implement.</summary>
    private static string ReplaceGeneratedMethods(string text)
    {
        string withRegexes = GeneratedPattern().Replace(text, "$2 Regex $3() => new($1);");
        return LogMethodPattern().Replace(withRegexes, "static $1 { }");
    }

    /// <summary>Finds the regular expressions that need a source generator, which does not run here.</summary>
    [GeneratedRegex(@"\[GeneratedRegex\((.*?)\)\]\s+(\w+ static) partial Regex (\w+)\(\);", RegexOptions.Singleline)]
    private static partial Regex GeneratedPattern();

    /// <summary>Finds the log methods, which need another generator.</summary>
    [GeneratedRegex(@"static partial (void \w+\(\s*(?:this )?ILogger [^)]*\));")]
    private static partial Regex LogMethodPattern();

    /// <returns>The first violation that the simulator found with this seed, or null if there is none.</returns>
    public string? Run(ulong seed, SourcePatch patch) => _run(seed, patch.ScenarioOptions);

    /// <summary>
    /// Loads the mutated project, and separate copies of the assemblies that depend on it, so that they do not bind to
    /// the real one. All mutants share the other assemblies, which are therefore JIT-compiled only once.
    /// </summary>
    private sealed class MutantLoadContext(string project, byte[] core) : AssemblyLoadContext("mutant")
    {
        protected override Assembly? Load(AssemblyName assemblyName)
        {
            if (assemblyName.Name == project)
            {
                return LoadFromStream(new MemoryStream(core));
            }

            if (DependsOnProject(assemblyName))
            {
                return LoadFromAssemblyPath(Path.Combine(AppContext.BaseDirectory, $"{assemblyName.Name}.dll"));
            }

            return null;
        }

        private bool DependsOnProject(AssemblyName assemblyName)
        {
            if (!assemblyName.Name!.StartsWith("Cairn.", StringComparison.Ordinal))
            {
                return false;
            }

            AssemblyName[] references = Default.LoadFromAssemblyName(assemblyName).GetReferencedAssemblies();
            return references.Any(reference => reference.Name == project || DependsOnProject(reference));
        }
    }
}

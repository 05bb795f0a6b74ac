using System.Runtime.InteropServices;
using SharpFuzz;

namespace Cairn.Fuzz;

/// <summary>Connects the targets to AFL++, through SharpFuzz.</summary>
internal static class FuzzerAdapter
{
    /// <summary>The size of the table in which instrumented code counts its branches.</summary>
    private const int CoverageMapBytes = 1 << 16;

    /// <summary>Adds coverage counters to the product's assemblies in a copy of this program's directory.</summary>
    public static void Instrument(string directory)
    {
        foreach (string assembly in FindProductAssemblies(directory))
        {
            Fuzzer.Instrument(assembly, matcher: static _ => true, Options.Value);
        }
    }

    /// <summary>Writes the files from which AFL++ starts: the subdirectory "inputs", and the dictionary.</summary>
    public static void WriteStartingPoint(FuzzTarget target, string corpusPath, string directory)
    {
        DirectoryInfo inputDirectory = Directory.CreateDirectory(Path.Combine(directory, "inputs"));
        IEnumerable<byte[]> corpus = CorpusFile.Read(corpusPath).Select(static entry => entry.Input);
        foreach ((int index, byte[] input) in target.CreateSeeds().Concat(corpus).Index())
        {
            File.WriteAllBytes(Path.Combine(inputDirectory.FullName, $"{index}"), input);
        }

        SortedSet<string> keywords = KeywordFinder.Find(
            FindProductAssemblies(AppContext.BaseDirectory),
            target.KeywordNamespaces
        );
        File.WriteAllLines(Path.Combine(directory, "dictionary"), keywords.Select(static keyword => $"\"{keyword}\""));
    }

    /// <summary>Runs the inputs that AFL++ sends, until it ends this process.</summary>
    public static unsafe void Serve(FuzzTarget target)
    {
        // Initialization and JIT compilation would look like a hang and like new coverage, so the seeds run first.
        // Instrumented code needs a coverage map even before AFL++ has provided one.
        SharpFuzz.Common.Trace.SharedMem = (byte*)NativeMemory.AllocZeroed(CoverageMapBytes);
        foreach (byte[] seed in target.CreateSeeds())
        {
            target.Run(seed);
        }

        Fuzzer.Run(
            (Stream stream) =>
            {
                // AFL++ aborts if an initial input has no coverage, as one does that a target refuses by itself.
                SharpFuzz.Common.Trace.SharedMem[0] = 1;

                using MemoryStream input = new();
                stream.CopyTo(input);
                target.Run(input.ToArray());
            }
        );
    }

    private static IEnumerable<string> FindProductAssemblies(string directory) =>
        Directory.GetFiles(directory, "Cairn.*.dll").Where(static path => Path.GetFileName(path) != "Cairn.Fuzz.dll");
}

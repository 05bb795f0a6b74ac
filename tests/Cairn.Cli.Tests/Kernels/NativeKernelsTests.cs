using System.Runtime.InteropServices;
using System.Runtime.Intrinsics.X86;
using System.Text;
using Cairn.App.Kernels;
using Cairn.Common;
using Cairn.Crush;
using Cairn.Crush.Text;
using Cairn.Erasure;
using Cairn.Linux;

namespace Cairn.Cli.Tests.Kernels;

/// <summary>
/// Compares the C loops of the native executable with the C# code, which other tests compare with reference data.
/// </summary>
/// <remarks>The kernels are installed for the entire process, so no other test may run at the same time.</remarks>
[Collection(nameof(NativeKernelsTests))]
[CollectionDefinition(nameof(NativeKernelsTests), DisableParallelization = true)]
public sealed class NativeKernelsTests : IDisposable
{
    private static readonly Lazy<Task<nint>> Library = new(CompileAsync);

    public void Dispose() => NativeKernels.Install(default);

    [Theory]
    [InlineData("avx2")]
    [InlineData("avx2 gfni vpclmulqdq")]
    public async Task The_kernels_compute_the_same_as_the_managed_code(string features)
    {
        KernelTable table = Select(await Library.Value, features);
        Assert.Equal(features != "avx2", table.Crc32C != 0);
        Assert.NotEqual(0, table.CodingMatrix);
        Assert.NotEqual(0, table.Straw2);
        uint[] checksums = ComputeChecksums();
        byte[] parity = ComputeParity();
        int[] placements = ComputePlacements();

        NativeKernels.Install(table);

        Assert.Equal(checksums, ComputeChecksums());
        Assert.Equal(parity, ComputeParity());
        Assert.Equal(placements, ComputePlacements());
    }

    [Fact]
    public async Task A_CPU_without_AVX2_gets_no_kernel() =>
        Assert.Equal(default, Select(await Library.Value, "gfni vpclmulqdq"));

    private static async Task<nint> CompileAsync()
    {
        Assert.SkipUnless(Avx2.IsSupported, "the CPU does not support AVX2");
        using TestDirectory directory = new();
        string source = Path.Combine(Repository.Root, "tests/Cairn.Cli.Tests/Kernels/any-cpu.c");
        string library = Path.Combine(directory.Path, "kernels.so");
        await Tool.RunAsync(
            ["cc", "-O2", "-Wall", "-Werror", "-march=native", "-shared", "-fPIC", "-o", library, source],
            default
        );
        return NativeLibrary.Load(library);
    }

    private static unsafe KernelTable Select(nint library, string features)
    {
        var selectFor = (delegate* unmanaged<byte*, KernelTable>)NativeLibrary.GetExport(library, "select_for");
        fixed (byte* text = Encoding.ASCII.GetBytes(features + "\0"))
        {
            return selectFor(text);
        }
    }

    private static uint[] ComputeChecksums()
    {
        byte[] data = new byte[5000];
        new Random(1).NextBytes(data);
        return
        [
            .. Enumerable
                .Range(0, data.Length)
                .Select(start => Crc32C.Append((uint)start * 0x9E3779B9, data.AsSpan(start))),
        ];
    }

    private static byte[] ComputeParity()
    {
        Random random = new(1);
        List<byte> results = [];
        foreach (ReedSolomon code in (ReedSolomon[])[new(2, 1), new(4, 2), new(5, 3), new(16, 8)])
        {
            foreach (int length in (int[])[0, 1, 31, 32, 33, 4096, 8192 + 77])
            {
                byte[] shards = new byte[code.Shards * length];
                random.NextBytes(shards);
                Memory<byte>[] buffers =
                [
                    .. Enumerable.Range(0, code.Shards).Select(shard => shards.AsMemory(shard * length, length)),
                ];
                code.Encoder.Apply([.. buffers[..code.DataShards]], buffers.AsSpan(code.DataShards));
                results.AddRange(shards);
            }
        }

        return [.. results];
    }

    private static int[] ComputePlacements()
    {
        const int Replicas = 3;
        CrushMap map = CrushText.Read(
            File.ReadAllText(Path.Combine(Repository.Root, "tests/Cairn.Cli.Tests/Kernels/uneven.crush"))
        );
        uint[] inputs = [.. Enumerable.Range(0, 20_000).Select(static x => (uint)x * 0x9E3779B9)];
        uint[] reweights = [.. Enumerable.Repeat(0x10000u, map.Devices.Count)];
        int[] results = new int[inputs.Length * Replicas];
        map.Mapper.MapMany(rule: 0, inputs, Replicas, results, new int[inputs.Length], reweights);
        return results;
    }
}

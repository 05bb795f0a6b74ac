using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Cluster.Tests.Tools;

namespace Cairn.Cluster.Tests;

/// <summary>
/// The library, the striper, the CLI and gRPC agree on what a name refers to. Each of them either reads, replaces and
/// removes another's file in its entirety, or refuses to.
/// </summary>
[Soak]
public sealed class OneObjectTests(ObjectToolsFixture tools) : IClassFixture<ObjectToolsFixture>
{
    private const int Piece = StripedObject.ObjectSize;

    public static TheoryData<string> Writers => [.. ObjectToolsFixture.Names];

    [Theory]
    [MemberData(nameof(Writers))]
    public async Task Each_tool_reads_the_file_of_another_completely_or_not_at_all(string writer)
    {
        await Task.WhenAll(
            ((int[])[0, Piece, Piece + 1, ObjectToolsFixture.OperationBytesMax + 1]).Select(async size =>
            {
                string name = $"read.{writer}.{size}";
                byte[] file = Bytes(size);
                if (!await tools[writer].WriteAsync(name, file))
                {
                    Assert.True(
                        size > ObjectToolsFixture.OperationBytesMax && !tools[writer].CanStripe,
                        $"{writer} did not store {size} bytes"
                    );
                    return;
                }

                bool isStriped = tools.IsStriped(writer, size);
                foreach (ObjectTool reader in tools.Readers)
                {
                    byte[]? read = await reader.ReadAsync(name);
                    bool isRight =
                        isStriped && !reader.CanStripe
                            ? read is null
                            : read is not null && read.AsSpan().SequenceEqual(file);
                    Assert.True(isRight, $"{reader.Name} read {read?.Length} of the {size} bytes written by {writer}");
                }
            })
        );
    }

    [Theory]
    [MemberData(nameof(Writers))]
    public async Task Each_tool_replaces_the_file_of_another_completely_or_not_at_all(string writer)
    {
        byte[] before = Bytes((2 * Piece) + 7);
        byte[] after = Bytes(Piece + 1);
        await Task.WhenAll(
            tools.All.Select(async other =>
            {
                string name = $"replaced.{writer}.{other.Name}";
                Assert.True(await tools[writer].WriteAsync(name, before));
                bool isRefused = tools.IsStriped(writer, before.Length) && !other.CanStripe;
                Assert.Equal(!isRefused, await other.WriteAsync(name, after));
                byte[]? read = await tools.Striper.ReadAsync(name);
                Assert.True(
                    read.AsSpan().SequenceEqual(isRefused ? before : after),
                    $"wrong contents after {other.Name} overwrote the file from {writer}"
                );

                int piecesIfReplaced = tools.IsStriped(other.Name, after.Length) ? 1 : 0;
                Assert.Equal(isRefused ? 2 : piecesIfReplaced, await tools.CountPiecesAsync(name));
            })
        );
    }

    [Theory]
    [MemberData(nameof(Writers))]
    public async Task Each_tool_removes_the_file_of_another_completely_or_not_at_all(string writer)
    {
        await Task.WhenAll(
            tools.Readers.Select(async other =>
            {
                string name = $"removed.{writer}.{other.Name}";
                byte[] file = Bytes((2 * Piece) + 7);
                Assert.True(await tools[writer].WriteAsync(name, file));
                bool isRefused = tools.IsStriped(writer, file.Length) && !other.CanStripe;
                Assert.Equal(!isRefused, await other.RemoveAsync(name));
                Assert.Equal(isRefused ? file : null, await tools.Striper.ReadAsync(name));
                Assert.Equal(isRefused ? 2 : 0, await tools.CountPiecesAsync(name));
            })
        );
    }

    private static byte[] Bytes(int count)
    {
        byte[] bytes = new byte[count];
        new Random(count).NextBytes(bytes);
        return bytes;
    }
}

using Cairn.Crush.Text;

namespace Cairn.Crush.Tests;

public sealed class MappingVectorTests
{
    public static TheoryData<string> Maps => [.. GoldenVectors.ListNames("vectors")];

    [Theory]
    [MemberData(nameof(Maps))]
    public void Maps_every_input_as_Ceph_does(string name)
    {
        CrushMap map = CrushText.Read(GoldenVectors.ReadText($"maps/{name}.crush"));
        foreach (VectorCase vector in VectorCase.ReadAll(name))
        {
            CrushMap prepared = vector.Prepare(map);
            uint[] reweights = vector.BuildReweights(prepared);
            var result = new int[vector.NumRep];
            Assert.Equal(vector.Last - vector.First + 1, vector.Expected.Count);
            for (int x = vector.First; x <= vector.Last; x++)
            {
                int count = prepared.Mapper.Map(vector.Rule, vector.GetInput(x), result, reweights, chooseArgs: 0);
                string expected = vector.Expected[x - vector.First];
                Assert.True(
                    expected == VectorCase.Format(result.AsSpan(0, count)),
                    $"{name} case {vector.Number} x {x}: expected {expected}, got {VectorCase.Format(result.AsSpan(0, count))}"
                );
            }
        }
    }

    [Theory]
    [MemberData(nameof(Maps))]
    public void Maps_inputs_in_batches_as_Ceph_does(string name)
    {
        CrushMap map = CrushText.Read(GoldenVectors.ReadText($"maps/{name}.crush"));
        foreach (VectorCase vector in VectorCase.ReadAll(name))
        {
            CrushMap prepared = vector.Prepare(map);
            uint[] inputs = [.. Enumerable.Range(vector.First, vector.Expected.Count).Select(vector.GetInput)];
            var results = new int[inputs.Length * vector.NumRep];
            var counts = new int[inputs.Length];
            prepared.Mapper.MapMany(
                vector.Rule,
                inputs,
                vector.NumRep,
                results,
                counts,
                vector.BuildReweights(prepared),
                chooseArgs: 0
            );
            for (int i = 0; i < inputs.Length; i++)
            {
                string result = VectorCase.Format(results.AsSpan(i * vector.NumRep, counts[i]));
                Assert.True(
                    vector.Expected[i] == result,
                    $"{name} case {vector.Number} x {vector.First + i}: expected {vector.Expected[i]}, got {result}"
                );
            }
        }
    }
}

<script setup lang="ts">
import { useData } from "vitepress";
import { onMounted, ref, useId, watch } from "vue";

const { source } = defineProps<{ source: string }>();
const { isDark } = useData();
const id = useId();
const svg = ref("");

async function draw(dark: boolean): Promise<void> {
  const { default: mermaid } = await import("mermaid");
  mermaid.initialize({ startOnLoad: false, theme: dark ? "dark" : "neutral", gantt: { useWidth: 700 } });
  svg.value = (await mermaid.render(`diagram-${id}-${dark}`, decodeURIComponent(source))).svg;
}

onMounted(() => watch(isDark, draw, { immediate: true }));
</script>

<template>
  <div class="diagram" v-html="svg" />
</template>

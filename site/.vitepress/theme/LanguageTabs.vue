<script lang="ts">
import { computed, nextTick, onMounted, ref } from "vue";

const STORAGE_KEY = "muster-language";
/** The reader's language, which all examples on all pages share. */
const preferred = ref<string | null>(null);
</script>

<script setup lang="ts">
const { languages } = defineProps<{ languages: string }>();
const tabs = computed(() => languages.split(" "));
const shown = computed(() => tabs.value.find((tab) => tab === preferred.value) ?? tabs.value[0]);

onMounted(() => (preferred.value ??= localStorage.getItem(STORAGE_KEY)));

async function select(language: string, event: Event): Promise<void> {
  const button = event.currentTarget as HTMLElement;
  const { top } = button.getBoundingClientRect();
  preferred.value = language;
  localStorage.setItem(STORAGE_KEY, language);
  await nextTick();
  // The examples above this one have changed their height.
  scrollBy(0, button.getBoundingClientRect().top - top);
}
</script>

<template>
  <div class="examples">
    <div class="tabs" role="group" aria-label="Language of the examples">
      <button v-for="tab in tabs" :key="tab" type="button" :aria-pressed="tab === shown" @click="select(tab, $event)">
        {{ tab }}
      </button>
    </div>
    <div v-for="tab in tabs" v-show="tab === shown" :key="tab">
      <slot :name="tab" />
    </div>
  </div>
</template>

<style scoped>
.examples {
  margin: 16px 0;
  border-radius: 8px;
  background: var(--vp-code-block-bg);
}

.tabs {
  display: flex;
  gap: 4px;
}

button {
  padding: 6px 12px;
  border-bottom: 2px solid transparent;
  color: var(--vp-c-text-2);
  font-size: 14px;
  font-weight: 500;
}

button[aria-pressed="true"] {
  border-color: var(--vp-c-brand-1);
  color: var(--vp-c-text-1);
}

.examples :deep(div[class*="language-"]) {
  margin-block: 0;
}
</style>
